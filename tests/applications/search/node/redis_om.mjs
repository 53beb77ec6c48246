// Redis OM for Node.js, on hashes and on JSON documents.
import assert from "node:assert/strict";
import { createClient } from "redis";
import { Repository, Schema } from "redis-om";

const client = await createClient({ url: process.argv[2] }).connect();
const fields = {
  title: { type: "text" },
  year: { type: "number", sortable: true },
  genres: { type: "string[]" },
  sold: { type: "boolean" },
};
for (const dataStructure of ["HASH", "JSON"]) {
  const albums = new Repository(new Schema("album" + dataStructure, fields, { dataStructure }), client);
  await albums.createIndex();
  await albums.save("a", { title: "Slow green rivers", year: 1999, genres: ["folk", "new wave"], sold: true });
  await albums.save("b", { title: "Green fields", year: 2010, genres: ["folk"], sold: false });
  const years = async (search) => (await search.sortDescending("year").return.all()).map((each) => each.year);
  assert.deepEqual(await years(albums.search().where("title").matches("green")), [2010, 1999]);
  assert.deepEqual(await years(albums.search().where("title").matches("rivers slow")), [1999]);
  assert.deepEqual(await years(albums.search().where("title").matchesExactly("rivers slow")), []);
  assert.deepEqual(await years(albums.search().where("genres").contains("new wave")), [1999]);
  assert.deepEqual(await years(albums.search().where("year").gt(2000).and("sold").is.false()), [2010]);
  await albums.remove("a");
  await albums.createIndex();
  assert.equal(await albums.search().return.count(), 1);
  await albums.dropIndex();
}
await client.quit();
