// Renews a lease for a synchronous check. After the system clock has jumped, only the cluster knows whether the clock was
// set or a virtual machine was paused. Another thread asks, while the event loop is blocked.

import { existsSync } from "node:fs";
import { Worker as Thread } from "node:worker_threads";
import type { Settings } from "../core/config.js";
import { describe } from "../core/error-text.js";
import { skipped } from "../core/host-clock.js";
import { type Attempt, reasons } from "../tasks/attempt.js";

const threadFile = "renewal-thread.js"; // a bundler would copy the file of a literal URL, but not its imports

export const answers = { pending: 0, renewed: 1, rejected: 2 };

export interface RenewalRequest {
  settings: Settings;
  path: string;
  claim: object;
  /** Shared memory for one of `answers`. */
  answer: Int32Array;
}

/** Blocks until the lease is renewed or the attempt is stopped, and at most for the lease's remaining time. */
export function renewBlocking(attempt: Attempt): void {
  const { cluster, path, claim } = attempt;
  const skippedBefore = skipped();
  const sent = performance.now();
  let renewed: boolean;
  try {
    const script = new URL(threadFile, import.meta.url);
    if (!existsSync(script)) throw new Error(`${threadFile} is missing; keep the package quorate out of the bundle`);
    const answer = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    const workerData: RenewalRequest = { settings: cluster.currentSettings(), path, claim, answer };
    const thread = new Thread(script, { workerData, execArgv: [] }).on("error", (e) => cluster.warn(`a lease's renewal has failed: ${describe(e)}`));
    Atomics.wait(answer, 0, answers.pending, attempt.leftMs());
    renewed = Atomics.load(answer, 0) === answers.renewed;
    void thread.terminate();
  } catch (e) {
    return cluster.warnOnce("renewal thread", `the system clock has jumped, and t.check() cannot confirm the lease: ${describe(e)}`);
  }
  if (renewed) attempt.renewedAt(sent, skippedBefore);
  else attempt.stop(reasons.leaseLost);
}
