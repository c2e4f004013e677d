// Sends many submissions, one batch after another. Each has an idempotency key, so any request can be repeated.

import { type Problem, QuorateError, UnavailableError } from "../core/errors.js";
import { type Cluster, type Node, withDoubt } from "../transport/cluster.js";
import { revise, type Submission } from "./submission.js";

const maxTasks = 1024; // a node's limit
const maxBytes = 768 << 10; // below nginx's default limit of 1 MB; a larger task is sent alone

/** Sets each submission's result. If no task of a batch is decided within the app's patience, the rest is not sent. */
export async function submitAll(cluster: Cluster, submissions: Submission[]): Promise<void> {
  for (const batch of batchesOf(submissions)) {
    try {
      await send(cluster, batch);
    } catch (e) {
      if (batch.every(({ result }) => !result)) return failAll(submissions, e as Error);
      failAll(batch, e as Error);
    }
  }
}

/** Gives the error to the submissions without a result. */
export function failAll(submissions: Submission[], error: Error): void {
  for (const each of submissions) {
    each.result ??= error instanceof UnavailableError ? Object.assign(new UnavailableError(withDoubt(error.problem, each.inDoubt)), { key: each.key }) : error;
  }
}

function* batchesOf(submissions: Submission[]): Generator<Submission[]> {
  let batch: Submission[] = [];
  let bytes = 0;
  for (const submission of submissions) {
    const size = Buffer.byteLength(submission.json) + ",".length;
    const full = batch.length === maxTasks || bytes + size > maxBytes;
    if (full && batch.length > 0) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(submission);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}

/** Halves a batch that is rejected as a whole, for one malformed task or for a lower size limit. */
async function send(cluster: Cluster, batch: Submission[]): Promise<void> {
  let open = batch;
  const attempt = async (node: Node): Promise<void> => {
    const raw = `[${open.map(({ json }) => json).join(",")}]`;
    const { tasks } = await cluster.send<{ tasks?: { task_id?: string; error?: Problem }[] }>(node, "POST", "/v1/tasks", { raw });
    let transient: Problem = { code: "unexpected_answer", retry: "same_key", detail: `${node.url} returned no result for a task` };
    let revised = false;
    for (const [i, submission] of open.entries()) {
      const { task_id: id, error } = tasks?.[i] ?? {};
      if (!error) submission.result = id;
      else if ((error.retry ?? "no") === "no") submission.result = new QuorateError(error);
      else transient = error;
      if (!submission.result && revise(submission, error)) revised = true;
    }
    open = open.filter(({ result }) => !result);
    if (revised) return attempt(node);
    if (open.length > 0) throw new QuorateError(transient);
  };
  try {
    await cluster.retry({ onDoubt: () => open.forEach((submission) => revise(submission, undefined)) }, attempt);
  } catch (e) {
    if (e instanceof UnavailableError && open.length < batch.length) return send(cluster, open); // a throttled batch is making progress
    if (!(e instanceof QuorateError) || e instanceof UnavailableError || e.status === 401) throw e;
    if (open.length === 1 || ![400, 403, 413, 422].includes(e.status)) return failAll(open, e);
    const half = Math.ceil(open.length / 2);
    await send(cluster, open.slice(0, half));
    await send(cluster, open.slice(half));
  }
}
