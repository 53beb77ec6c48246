// Turns the test's requests into calls of a library for Node.js.
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { createInterface } from "node:readline";

export const require = createRequire(new URL("../../../node_client/", import.meta.url));

export function serve(operations) {
  createServer(async (socket) => {
    for await (const line of createInterface(socket)) {
      const [operation, key, value] = line.split(" ");
      try {
        socket.write(`ok ${await operations[operation](key, value)}\n`);
      } catch (error) {
        socket.write(`error ${JSON.stringify(String(error))}\n`);
      }
    }
  }).listen(Number(process.argv[2]), "127.0.0.1", () => console.log("driver ready"));
}
