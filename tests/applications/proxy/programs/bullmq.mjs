// The driver for BullMQ. With the argument "work", it is the worker for REDIS_URL.
import { require, serve } from "./driver.mjs";

const { Queue, Worker } = require("bullmq");

if (process.argv[2] === "work") {
  const connection = { url: process.env.REDIS_URL };
  new Worker("jobs", async ({ data }) => console.log(`ran ${data}`), { connection }).on("error", console.error);
} else {
  const queue = new Queue("jobs", { connection: { url: `redis://${process.argv[4]}` } }).on("error", console.error);
  serve({ push: async (_, value) => (await queue.add("note", value)).id });
}
