// Increments the key "counter" sequentially: node counting.mjs ioredis|node-redis PORT TIMES
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const require = createRequire(fileURLToPath(new URL("../../node_client/", import.meta.url)));
const [how, port, times] = process.argv.slice(2);
const url = `redis://127.0.0.1:${port}`;

const { Redis } = require("ioredis");
const { createClient } = require("redis");
const client = how === "ioredis" ? new Redis(url) : await createClient({ url }).connect();
for (let number = 0; number < Number(times); number += 1) await client.incr("counter");
process.exit(0);
