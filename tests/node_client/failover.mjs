// A leader is killed while keys of all nodes are written: node failover.mjs CLIENT PORT PID
//
// The client follows redirects (leaders move after it has read the slot map) and continues after the
// kill; no acknowledged write is lost. ioredis refreshes its slot map automatically. node-redis does
// so only after a redirect or 5 s of reconnecting, so the application lets it fail with the connection
// and then creates a new client.
import assert from "node:assert/strict";
import { Cluster } from "ioredis";
import { createCluster } from "redis";

const [name, port, pid] = process.argv.slice(2);
// node-redis refreshes its slot map in the background, and does not catch errors from the killed node.
process.on("unhandledRejection", (error) => assert.equal(error.constructor.name, "RootNodesUnavailableError"));
const numbers = Array.from({ length: 200 }, (_, index) => index);

async function connect() {
  if (name === "ioredis") {
    const client = new Cluster([{ host: "127.0.0.1", port: Number(port) }]);
    client.on("error", () => {}); // connections to the killed node fail
    await new Promise((ready) => client.once("ready", ready));
    return (...argv) => client.call(...argv);
  }
  const client = createCluster({
    rootNodes: [{ socket: { host: "127.0.0.1", port } }],
    defaults: { socket: { reconnectStrategy: false } },
  });
  client.on("error", () => {});
  await client.connect();
  return (...argv) => client.sendCommand(argv[1], argv[0] === "GET", argv);
}

async function writeAll(call, value) {
  const acknowledged = await Promise.allSettled(
    numbers.map((number) => call("SET", `key:${number}`, value)),
  );
  return acknowledged.filter((outcome) => outcome.status === "rejected").map((o) => o.reason);
}

async function writeAndRead() {
  const errors = await writeAll(call, "after");
  if (errors.length > 0) throw errors[0];
  return Promise.all(numbers.map((number) => call("GET", `key:${number}`)));
}

function tooLate() {
  return new Promise((_, fail) => setTimeout(fail, 15_000, new Error("no answer in 15 s")));
}

let call = await connect();
assert.deepEqual(await writeAll(call, "before"), []);
process.stdout.write("written\n"); // the test moves leaders, then replies
await new Promise((resume) => process.stdin.once("data", resume));
assert.deepEqual(await writeAll(call, "redirected"), []);
process.kill(Number(pid), "SIGKILL");
const until = Date.now() + 30_000;
let values;
while (!values) {
  try {
    call ??= await Promise.race([connect(), tooLate()]);
    values = await Promise.race([writeAndRead(), tooLate()]);
  } catch (error) {
    assert.ok(Date.now() < until, error); // the killed node is still listed as a leader
    if (name === "node-redis") call = undefined;
  }
}
assert.deepEqual([...new Set(values)], ["after"]);
process.exit(0);
