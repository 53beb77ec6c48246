// The driver for ioredis, with one connection for all but the blocking calls.
import { require, serve } from "./driver.mjs";

const { Redis } = require("ioredis");
const redis = new Redis(`redis://${process.argv[4]}`);
const pops = redis.duplicate();
redis.defineCommand("push", { numberOfKeys: 1, lua: "return redis.call('RPUSH', KEYS[1], ARGV[1])" });

async function resultsOf(calls) {
  return (await calls.exec()).map(([error, result]) => {
    if (error) throw error;
    return result;
  });
}

serve({
  push: (key, value) => redis.rpush(key, value),
  pipeline: async (key, value) => (await resultsOf(redis.pipeline().llen(key).rpush(key, value)))[0] + 1,
  transaction: async (key, value) => (await resultsOf(redis.multi().rpush(key, value).llen(key)))[1],
  script: (key, value) => redis.push(key, value),
  pop: async (key, seconds) => (await pops.blpop(key, seconds))?.[1] ?? 0,
});
