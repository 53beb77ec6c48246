// The vector store of LangChain.js.
import assert from "node:assert/strict";
import { RedisVectorStore } from "@langchain/redis";
import { createClient } from "redis";

const redisClient = await createClient({ url: process.argv[2] }).connect();
const embed = (text) => ["cat", "dog", "fish"].map((topic) => text.split(topic).length - 1);
const embeddings = {
  embedQuery: async (text) => embed(text),
  embedDocuments: async (texts) => texts.map(embed),
};
const open = () => new RedisVectorStore(embeddings, { redisClient, indexName: "notes" });
// The library escapes the quotes of its metadata, so a filter finds only the inner words of a value.
const note = (pageContent, name) => ({ pageContent, metadata: { origin: `from ${name} today` } });
const found = async (...call) => (await open().similaritySearch(...call)).map((each) => each.pageContent);

await open().addDocuments([note("cats sleep", "mira"), note("the dog chases the cat", "jon")]);
await open().addDocuments([note("fish swim", "jon")]); // it numbers keys by num_docs of FT.INFO
assert.deepEqual(await found("cat", 5), ["cats sleep", "the dog chases the cat", "fish swim"]);
assert.deepEqual(await found("cat", 1, ["jon"]), ["the dog chases the cat"]);
await open().delete({ deleteAll: true });
assert.equal(await open().checkIndexExists(), false);
await redisClient.quit();
