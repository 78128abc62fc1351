// A load from ioredis without retries. Each line of input starts a round.
//
// usage: node proxy_load.cjs PORT TAG...

const assert = require("node:assert/strict");
const readline = require("node:readline");
const Redis = require("ioredis");

/**
 * @param {number} port
 * @param {string[]} tags
 */
async function main(port, tags) {
  const client = new Redis(port, "127.0.0.1", { retryStrategy: null, maxRetriesPerRequest: 0 });
  client.on("error", assert.ifError);
  let round = 0;
  const lines = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  while (!(await lines.next()).done) {
    round += 1;
    const counters = await Promise.all(tags.map((tag) => client.incr(`js:{${tag}}`)));

    const keys = tags.map((tag) => `js:value:{${tag}}`);
    await client.mset(keys.flatMap((key) => [key, round]));
    assert.deepEqual(await client.mget(keys), Array(keys.length).fill(String(round)));
    const key = keys[round % keys.length];
    assert.deepEqual(await client.multi().incr(key).del(key).exec(), [
      [null, round + 1],
      [null, 1],
    ]);
    assert.equal(await client.exists("{a}none", "{b}none", "{c}none"), 0);
    console.log([...counters, await client.client("ID")].join("\n"));
  }
  await client.quit();
}

main(Number(process.argv[2]), process.argv.slice(3));
