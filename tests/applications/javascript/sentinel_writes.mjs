// ioredis finds the master through Sentinel and adds numbers to the set "numbers". The master is
// killed halfway: node sentinel_writes.mjs SENTINEL_PORTS PID COUNT
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const require = createRequire(fileURLToPath(new URL("../../node_client/", import.meta.url)));
const { Redis } = require("ioredis");

const [ports, pid, count] = process.argv.slice(2);
const sentinels = ports.split(",").map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const client = new Redis({ sentinels, name: "mymaster", maxRetriesPerRequest: null });
client.on("error", () => {}); // connections to the killed node fail
for (let number = 0; number < Number(count); number += 1) {
  if (number === Number(count) / 2) process.kill(Number(pid), "SIGKILL");
  await client.sadd("numbers", number);
}
process.exit(0);
