// Uses one ioredis Cluster for a round of commands per line of input, which has the round number.
//
// usage: node sharding.cjs PORT

const assert = require("node:assert/strict");
const { createInterface } = require("node:readline");
const { Cluster } = require("ioredis");

async function main() {
  const client = new Cluster([{ host: "127.0.0.1", port: Number(process.argv[2]) }], {
    redisOptions: { username: "app", password: "app-secret" },
    slotsRefreshTimeout: 60_000,
  });
  const keys = Array.from({ length: 50 }, (_, number) => `app:javascript:${number}`);
  for await (const count of createInterface({ input: process.stdin })) {
    for (const key of keys) {
      assert.equal(await client.incr(key), Number(count));
      assert.deepEqual(await client.multi().get(key).exec(), [[null, count]]);
      assert.equal(await client.eval("return redis.call('GET', KEYS[1])", 1, key), count);
    }
    console.log("ok");
  }
  client.disconnect();
}

main();
