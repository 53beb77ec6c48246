// @upstash/redis and @upstash/ratelimit, unchanged, against /upstash: node upstash.mjs URL MODE
import assert from "node:assert/strict";
import { Ratelimit } from "@upstash/ratelimit";
import { Redis } from "@upstash/redis";

const redis = new Redis({ url: process.argv[2], token: "any", retry: false });

assert.equal(await redis.set("{u}text", "bär", { ex: 100 }), "OK");
assert.equal(await redis.get("{u}text"), "bär");
assert.equal(await redis.set("{u}object", { name: "Ada", tags: ["a"] }), "OK");
assert.deepEqual(await redis.get("{u}object"), { name: "Ada", tags: ["a"] });
assert.equal(await redis.get("{u}nothing"), null);
assert.equal(await redis.set("{u}text", "OK"), "OK");
assert.deepEqual(await redis.mget("{u}text", "{u}object"), ["OK", { name: "Ada", tags: ["a"] }]);

assert.equal(await redis.hset("hash", { a: 1, b: "ü" }), 2);
assert.deepEqual(await redis.hgetall("hash"), { a: 1, b: "ü" });
assert.equal(await redis.zadd("scores", { score: 1.5, member: "ada" }), 1);
assert.deepEqual(await redis.zrange("scores", 0, -1, { withScores: true }), ["ada", 1.5]);

// Concurrent commands are sent in one pipeline.
const counts = await Promise.all(Array.from({ length: 50 }, () => redis.incr("count")));
assert.deepEqual(counts, Array.from({ length: 50 }, (_, n) => n + 1));

const pipeline = redis.pipeline();
pipeline.set("other", 1).incr("other").get("other");
assert.deepEqual(await pipeline.exec(), ["OK", 2, 2]);

const transaction = redis.multi();
transaction.set("{t}a", 1).incr("{t}a").sadd("{t}set", "x");
assert.deepEqual(await transaction.exec(), ["OK", 2, 1]);

const found = [];
let cursor = "0";
do {
  const [next, keys] = await redis.scan(cursor, { count: 2 });
  found.push(...keys);
  cursor = String(next);
} while (cursor !== "0");
assert.equal(new Set(found).size, await redis.dbsize());

assert.equal(await redis.eval("return redis.call('GET', KEYS[1])", ["count"], []), 50);
await assert.rejects(redis.exec(["INCR", "hash"]), /WRONGTYPE/);
await assert.rejects(redis.exec(["SUBSCRIBE", "news"]), /SUBSCRIBE is not supported over HTTP/);

const typed = [];
do {
  const [next, keys] = await redis.scan(cursor, { match: "hash", withType: true });
  typed.push(...keys);
  cursor = String(next);
} while (cursor !== "0");
assert.deepEqual(typed, [{ key: "hash", type: "hash" }]);

const encoded = new Redis({ url: process.argv[2], token: "any", responseEncoding: "base64" });
assert.deepEqual(await encoded.mget("{u}text"), ["OK"]);

for (const [command, name, kind] of [["subscribe", "news/a", "message"], ["psubscribe", "n*", "pmessage"]]) {
  const subscriber = redis[command](name);
  const next = (type) => new Promise((resolve) => subscriber.on(type, resolve));
  await next(command);
  const [{ channel, message }] = await Promise.all([next(kind), redis.publish("news/a", { text: "a,b\n" })]);
  assert.deepEqual([channel, message], ["news/a", { text: "a,b\n" }]);
  await subscriber.unsubscribe();
}

const isCluster = process.argv[3] === "cluster";
for (const [name, ...more] of [["fixedWindow"], ["slidingWindow"], ["tokenBucket", 2]]) {
  const limit = new Ratelimit({
    redis,
    limiter: Ratelimit[name](2, "10000 d", ...more),
    timeout: 0, // otherwise a slow reply counts as permission
    analytics: true,
    ...(isCluster && name === "slidingWindow" ? { prefix: "{limits}" } : {}),
  });
  for (const expected of [true, true, false]) {
    const { success, pending } = await limit.limit(name);
    assert.equal(success, expected);
    await pending;
  }
  assert.equal((await limit.getRemaining(name)).remaining, 0);
  if (!isCluster) {
    await limit.resetUsedTokens(name);
    assert.equal((await limit.limit(name)).success, true);
  }
}
