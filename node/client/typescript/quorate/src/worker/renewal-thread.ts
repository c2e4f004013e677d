// The thread that blocking-renewal.ts starts.

import { workerData } from "node:worker_threads";
import { Cluster } from "../transport/cluster.js";
import { answers, type RenewalRequest } from "./blocking-renewal.js";

const { settings, path, claim, answer } = workerData as RenewalRequest;
try {
  const cluster = new Cluster(settings, Infinity, false, { warn() {} });
  cluster.hasWorker = true;
  await cluster.call("POST", `${path}/renew`, { body: claim });
  Atomics.store(answer, 0, answers.renewed);
} catch {
  Atomics.store(answer, 0, answers.rejected);
}
Atomics.notify(answer, 0);
