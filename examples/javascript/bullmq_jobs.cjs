// BullMQ on a cluster of any size, through the proxy.
//
// usage: node bullmq_jobs.cjs [URL | PROXY_PORT] [-]           npm install bullmq ioredis
//
// BullMQ's scripts use several keys of a queue. With the URL of an unsharded database, such as
// the default redis://127.0.0.1:6380, it needs no other setting. With a port, this program adds a
// prefix with a hash tag, which a sharded database 0 needs. With `-`, it runs one round for each
// line of its input, which has the first of 20 numbers.
//
// A primary's crash can lose the jobs that no replica has received yet.

const { createInterface } = require("node:readline");
const { Queue, QueueEvents, Worker } = require("bullmq");

const target = process.argv[2] ?? "redis://127.0.0.1:6380";
const options = /^\d+$/.test(target)
  ? { connection: { host: "127.0.0.1", port: Number(target) }, prefix: "{jobs}" }
  : { connection: { url: target } };

/**
 * @param {import("bullmq").Job<number>} job
 * @returns {Promise<number>}
 */
async function square(job) {
  return job.data * job.data;
}

async function main() {
  const queue = new Queue("squares", options);
  const events = new QueueEvents("squares", { ...options, lastEventId: "0" });
  const worker = new Worker("squares", square, options);

  const lines = process.argv[3] === "-" ? createInterface({ input: process.stdin }) : ["0"];
  for await (const line of lines) {
    const numbers = Array.from({ length: 20 }, (_, index) => Number(line) + index);
    const jobs = await Promise.all(numbers.map((number) => queue.add("square", number)));
    let sum = 0;
    for (const job of jobs) {
      sum += await job.waitUntilFinished(events, 120_000);
    }
    console.log(`The squares add up to ${sum}.`);
  }
  await Promise.all([worker.close(), events.close(), queue.close()]);
}

main();
