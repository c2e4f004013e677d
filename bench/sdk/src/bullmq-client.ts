// BullMQ with its default settings, which keep completed jobs and their results.

import { Queue, Worker } from "bullmq";
import { handle, type Input, mode, port, slots, submitAll } from "./load.ts";

const connection = { host: "127.0.0.1", port: Number(port) };
if (mode === "submit") {
  const queue = new Queue<Input>("bench", { connection });
  await submitAll((input) => queue.add("empty", input));
  await queue.close();
} else {
  await new Worker<Input>("bench", async (job) => handle(job.data), { connection, concurrency: slots, autorun: false }).run();
}
