// BullMQ on a cluster of any size, through the proxy.
//
// usage: node bullmq_jobs.cjs [PROXY_PORT]           npm install bullmq ioredis
//
// BullMQ's scripts use several keys of a queue, so a prefix with a hash tag puts them all in one
// slot. A primary's crash can lose the jobs that no replica has received yet.

const { Queue, QueueEvents, Worker } = require("bullmq");

const options = {
  connection: { host: "127.0.0.1", port: Number(process.argv[2] ?? 6380) },
  prefix: "{jobs}",
};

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

  const numbers = Array.from({ length: 20 }, (_, number) => number);
  const jobs = await Promise.all(numbers.map((number) => queue.add("square", number)));
  let sum = 0;
  for (const job of jobs) {
    sum += await job.waitUntilFinished(events, 120_000);
  }
  console.log(`The squares add up to ${sum}.`);
  await Promise.all([worker.close(), events.close(), queue.close()]);
}

main();
