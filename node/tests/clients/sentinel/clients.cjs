// Follows a failover with the Sentinel client of ioredis or node-redis.
//
// usage: node clients.cjs ioredis|redis SENTINEL_PORT...
// Prints the port of the primary, writes until the primary changes, and prints the new port.

const { setTimeout: sleep } = require("node:timers/promises");

const [library, ...ports] = process.argv.slice(2);
const sentinels = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));

// Each function connects, and returns a function that writes keys of two slots and resolves to the
// `INFO server` of the server that accepted them.
const connect = {
  async ioredis() {
    const Redis = require("ioredis");
    const client = new Redis({ sentinels, name: "mymaster", db: 3, failoverDetector: true });
    client.on("error", () => {});
    return async () => (await client.multi().mset("a", "1", "b", "2").info("server").exec())[1][1];
  },
  async redis() {
    const client = require("redis").createSentinel({
      name: "mymaster",
      sentinelRootNodes: sentinels,
      nodeClientOptions: { database: 3 },
    });
    client.on("error", () => {});
    await client.connect();
    return async () => (await client.multi().mSet({ a: "1", b: "2" }).info("server").exec())[1];
  },
};

async function main() {
  const write = await connect[library]();
  const port = async () => /tcp_port:(\d+)/.exec(await write())[1];
  const first = await port();
  console.log(first);
  let current = first;
  while (current === first) {
    await sleep(10);
    current = await port().catch(() => first);
  }
  process.stdout.write(`${current}\n`, () => process.exit(0));
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
