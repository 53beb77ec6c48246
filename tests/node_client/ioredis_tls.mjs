// ioredis over TLS, as a restricted ACL user: node ioredis_tls.mjs PORT CA CERTIFICATE KEY
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Redis } from "ioredis";

const [port, ...files] = process.argv.slice(2);
const [ca, cert, key] = files.map((file) => readFileSync(file));
const login = { username: "app", password: "pw" };
const client = new Redis({ host: "127.0.0.1", port: Number(port), tls: { ca, cert, key }, ...login });

const value = "x".repeat(100_000);
await client.set("app:1", value);
assert.equal(await client.get("app:1"), value);
await assert.rejects(client.get("other"), /NOPERM/);
await client.quit();
