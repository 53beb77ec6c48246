// A BullMQ queue and its worker: node bullmq_jobs.mjs PORT PREFIX
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const require = createRequire(fileURLToPath(new URL("../../../tests/node_client/", import.meta.url)));
const { Queue, Worker } = require("bullmq");

const BATCHES = 25;
const BATCH = 4;

const [port, prefix] = process.argv.slice(2);
const options = { connection: { host: "127.0.0.1", port: Number(port) }, prefix };
const queue = new Queue("mail", { ...options, defaultJobOptions: { removeOnComplete: 10 } });
const worker = new Worker("mail", async ({ data }) => ({ sent: data.to }), options);
await worker.waitUntilReady();

for (let batch = 0; batch < BATCHES; batch++) {
  let left = BATCH;
  const completed = new Promise((done) => worker.on("completed", () => --left || done()));
  for (let number = batch * BATCH; number < (batch + 1) * BATCH; number++)
    await queue.add("welcome", { to: `user${number}@example.com`, locale: "en" });
  await completed;
  worker.removeAllListeners("completed");
}
process.exit(0);
