// Adds jobs to a BullMQ queue while a worker processes them, and exits when all are completed.
//
// usage: node jobs.cjs PORT JOBS

const { Queue, Worker } = require("bullmq");

const CONCURRENCY = 16;
const [port, jobs] = process.argv.slice(2).map(Number);
const options = { connection: { host: "127.0.0.1", port } };

/**
 * Adds every `CONCURRENCY`th job, starting at `first`.
 *
 * @param {import("bullmq").Queue} queue
 * @param {number} first
 */
async function produce(queue, first) {
  for (let id = first; id < jobs; id += CONCURRENCY) {
    const data = { to: `user${id}@example.com`, text: "Your order has shipped. ".repeat(8) };
    const priority = id % 10 === 0 ? 1 : 0;
    await queue.add("email", data, { priority, attempts: 3, removeOnComplete: 1000 });
  }
}

async function main() {
  const queue = new Queue("emails", options);
  const worker = new Worker("emails", async (job) => ({ sent: job.data.to }), {
    ...options,
    concurrency: CONCURRENCY,
  });
  let left = jobs;
  const completed = new Promise((resolve, reject) => {
    worker.on("completed", () => --left === 0 && resolve(undefined));
    worker.on("error", reject);
  });
  const producers = Array.from({ length: CONCURRENCY }, (_, first) => produce(queue, first));
  await Promise.all([completed, ...producers]);
  await Promise.all([worker.close(), queue.close()]);
}

main();
