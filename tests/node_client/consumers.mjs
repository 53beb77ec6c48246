// Waits for the items of lists and prints them: node consumers.mjs CLIENT PORT,... KEY...
//
// Each list has its own client, because a blocking command holds up its connection.
import { Cluster } from "ioredis";
import { createCluster } from "redis";

const [name, ports, ...keys] = process.argv.slice(2);
const nodes = ports.split(",").map((port) => ({ host: "127.0.0.1", port: Number(port) }));

async function connect() {
  if (name === "ioredis") {
    const client = new Cluster([nodes[0]]);
    client.on("error", () => {}); // connections to a restarting node fail
    return async (key) => (await client.blpop(key, 0))[1];
  }
  // After MOVED, node-redis asks only the redirecting node and its root nodes: docs/maintenance.md.
  const client = createCluster({ rootNodes: nodes.map((socket) => ({ socket })) });
  client.on("error", () => {});
  await client.connect();
  return async (key) => (await client.blPop(key, 0)).element;
}

await Promise.all(
  keys.map(async (key) => {
    const take = await connect();
    for (;;) console.log(key, await take(key));
  }),
);
