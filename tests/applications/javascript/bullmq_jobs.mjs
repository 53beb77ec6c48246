// BullMQ with its default key names: node bullmq_jobs.mjs URL work | node bullmq_jobs.mjs URL TEXT...
//
// The worker records each job; for "kill PID", it kills that process first.
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const require = createRequire(fileURLToPath(new URL("../../node_client/", import.meta.url)));
const { Queue, Worker } = require("bullmq");
const { Redis } = require("ioredis");

const [url, ...texts] = process.argv.slice(2);
const connection = new Redis(url, { maxRetriesPerRequest: null });

if (texts[0] === "work") {
  const store = new Redis(url);
  const note = async ({ data }) => {
    if (data.startsWith("kill ")) process.kill(Number(data.slice(5)), "SIGKILL");
    await store.rpush("notes", data);
  };
  new Worker("jobs", note, { connection }).on("error", console.error);
} else {
  const queue = new Queue("jobs", { connection });
  for (const text of texts) await queue.add("note", text);
  await queue.close();
  process.exit(0);
}
