// Our own workload for BullMQ, which publishes no tests: node bullmq_load.mjs PORT JOBS
//
// Each part exercises one chapter of BullMQ's guide, checks the outcome, and is timed. Apart from a few
// tens of milliseconds for delays, rate limits and locks, parts wait only for the server. Prints
// {part: seconds}.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const require = createRequire(fileURLToPath(new URL("../../node_client/", import.meta.url)));
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");

const [port, jobs] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port, maxRetriesPerRequest: null };
const some = Math.ceil(jobs / 10);

const range = (count) => Array.from({ length: count }, (_, number) => number);
const bulk = (count, opts = () => ({})) =>
  range(count).map((number) => ({ name: "job", data: { number }, opts: opts(number) }));

// Run a worker until the given number of jobs have completed.
async function work(name, count, perform = async () => {}, options = {}) {
  const worker = new Worker(name, perform, { connection, concurrency: 20, ...options });
  let left = count;
  await new Promise((done, failed) => {
    worker.on("completed", () => --left || done());
    worker.on("error", failed);
  });
  await worker.close();
}

const parts = {
  async "add one by one"(queue) {
    for (const number of range(jobs)) await queue.add("job", { number });
    assert.equal(await queue.getWaitingCount(), jobs);
  },
  async "add in bulk and process"(queue) {
    const seen = new Set();
    await queue.addBulk(bulk(jobs));
    await work(queue.name, jobs, async (job) => seen.add(job.data.number));
    assert.equal(seen.size, jobs);
    assert.equal(await queue.getCompletedCount(), jobs);
  },
  async "wait for results"(queue) {
    const events = new QueueEvents(queue.name, { connection });
    await events.waitUntilReady();
    const worked = work(queue.name, some, async (job) => {
      await job.updateProgress(50);
      await job.log("half");
      return job.data.number;
    });
    for (const number of range(some)) {
      const job = await queue.add("job", { number });
      assert.equal(await job.waitUntilFinished(events), number);
    }
    await worked;
    await events.close();
  },
  async retries(queue) {
    await queue.addBulk(bulk(jobs, () => ({ attempts: 3 })));
    await work(queue.name, jobs, async (job) => {
      if (job.attemptsMade < 2) throw new Error("not yet");
    });
    assert.equal(await queue.getFailedCount(), 0);
  },
  async delays(queue) {
    await queue.addBulk(bulk(jobs, (number) => ({ delay: 1 + (number % 50) })));
    await work(queue.name, jobs, async (job) => assert.ok(Date.now() >= job.timestamp + job.delay));
  },
  async priorities(queue) {
    const order = [];
    await queue.addBulk(bulk(jobs, (number) => ({ priority: 1 + (number % 7) })));
    const one = { concurrency: 1 };
    await work(queue.name, jobs, async (job) => order.push(job.opts.priority), one);
    assert.deepEqual(order, [...order].sort());
  },
  async flows(queue) {
    const flow = new FlowProducer({ connection });
    const children = bulk(3).map((child) => ({ ...child, queueName: `${queue.name}-children` }));
    await flow.addBulk(bulk(some).map((job) => ({ ...job, queueName: queue.name, children })));
    await work(children[0].queueName, 3 * some, async (job) => job.data.number);
    await work(queue.name, some, async (job) => {
      const found = Object.values(await job.getChildrenValues());
      assert.deepEqual(found.sort(), [0, 1, 2]);
    });
    await flow.close();
  },
  async "rate limits"(queue) {
    const started = Date.now();
    await queue.addBulk(bulk(some));
    const limiter = { max: Math.ceil(some / 4), duration: 20 };
    await work(queue.name, some, undefined, { limiter });
    assert.ok(Date.now() - started >= 20);
  },
  async "stalled jobs"(queue) {
    await queue.addBulk(bulk(some));
    const options = { connection, autorun: false, lockDuration: 20 };
    const lost = new Worker(queue.name, async () => {}, options);
    for (const _ of range(some)) assert.ok(await lost.getNextJob("lost")); // and never finished
    await lost.close();
    await work(queue.name, some, undefined, { stalledInterval: 20 });
  },
  async "dead letters"(queue) {
    let broken = jobs;
    await queue.addBulk(bulk(jobs));
    const fail = async () => {
      throw new Error("broken");
    };
    const worker = new Worker(queue.name, fail, { connection });
    await new Promise((done) => worker.on("failed", () => --broken || done()));
    await worker.close();
    const failed = await queue.getFailed(0, -1);
    assert.ok(failed.length === jobs && failed.every((job) => job.failedReason === "broken"));
    await queue.retryJobs();
    await work(queue.name, jobs);
  },
  async "look up and clean"(queue) {
    const added = await queue.addBulk(bulk(jobs));
    for (const job of added.slice(0, some)) assert.equal(await job.getState(), "waiting");
    assert.equal((await queue.getJobs(["waiting"])).length, jobs);
    await queue.pause();
    for (const job of added.slice(0, some)) await job.remove();
    assert.equal((await queue.clean(0, jobs, "wait")).length, jobs - some);
    await queue.obliterate({ force: true });
  },
};

const seconds = {};
for (const [part, run] of Object.entries(parts)) {
  const queue = new Queue(part.replaceAll(" ", "-"), { connection });
  await queue.waitUntilReady();
  const started = performance.now();
  await run(queue);
  seconds[part] = (performance.now() - started) / 1000;
  await queue.close();
}
console.log(JSON.stringify(seconds));
process.exit(0);
