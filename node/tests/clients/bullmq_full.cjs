// Fills a node with BullMQ jobs, or drains them, and prints their number.
//
// usage: node bullmq_full.cjs PORT fill
//        node bullmq_full.cjs PORT drain COUNT

const { Queue, Worker } = require("bullmq");

const [port, mode, count] = process.argv.slice(2);
const options = { connection: { host: "127.0.0.1", port: Number(port) } };

async function fill() {
  const queue = new Queue("full", options);
  const data = "d".repeat(200_000);
  try {
    for (;;) {
      await queue.add("job", data, { removeOnComplete: true });
    }
  } catch (error) {
    if (!error.message.includes("OOM")) {
      throw error;
    }
  }
  console.log(await queue.getWaitingCount());
}

async function drain() {
  let completed = 0;
  await new Promise((resolve) => {
    for (let index = 0; index < 4; index++) {
      const worker = new Worker("full", async (job) => job.data.length, options);
      // The check for stalled jobs begins with `SET`, and fails while the node is full.
      worker.on("error", () => {});
      worker.on("completed", () => ++completed === Number(count) && resolve());
    }
    setTimeout(resolve, 120_000);
  });
  console.log(completed);
}

(mode === "fill" ? fill() : drain()).then(() => process.exit());
