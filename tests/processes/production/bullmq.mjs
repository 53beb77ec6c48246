// BullMQ at a steady rate: node bullmq.mjs URL work | node bullmq.mjs URL FIRST STEP RATE BYTES
//
// The producer prints the number of each accepted job. The worker sets that bit in "done:BullMQ".
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const require = createRequire(fileURLToPath(new URL("../../node_client/", import.meta.url)));
const { Queue, Worker } = require("bullmq");
const { Redis } = require("ioredis");

const [url, ...words] = process.argv.slice(2);
const report = (error) => console.error(`error: ${error.message}`);
const connection = new Redis(url, { maxRetriesPerRequest: null }).on("error", report);

if (words[0] === "work") {
  const run = ({ data }) => connection.setbit("done:BullMQ", data.number, 1);
  const worker = new Worker("jobs", run, { connection, concurrency: 4, maxStalledCount: 100 });
  worker.on("error", report);
} else {
  const [first, step, rate, bytes] = words.map(Number);
  const queue = new Queue("jobs", { connection }).on("error", report);
  const options = { attempts: 100, removeOnComplete: true };
  for (let number = first; ; number += step) {
    const pause = sleep(1000 / rate);
    const job = { number, text: String(number).padEnd(bytes, "x") };
    await queue.add("job", job, options).then(() => console.log(`accepted ${number}`), report);
    await pause;
  }
}
