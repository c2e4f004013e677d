// Stops the child processes that suspended runs have left, such as the server of a stdio MCP client.
//
// A suspension runs no `finally`, and cannot just stop the run's processes, because other tasks may share one. A replay
// shows which are the handler's own: it starts the same command at the same point. When the handler has stopped that
// process, its counterparts from earlier runs on this worker are stopped in the same way, unless they have got input since.

import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { current } from "../core/current.js";
import type { Attempt } from "../tasks/attempt.js";

interface Started {
  child: ChildProcess;
  /** The enclosing step, and the number of steps that its code had reached. */
  point: string;
}

const started = new WeakMap<Attempt, Set<Started>>();

/** The running processes of ended runs. siblings counts those that the same run has started with the same key. */
const left = new Map<ChildProcess, { key: string; siblings: number; inputBytes?: number }>();

const wasStopped = (child: ChildProcess): boolean => child.killed || Boolean(child.stdin?.writableEnded);
const isRunning = (child: ChildProcess): boolean => !child.killed && child.exitCode === null && child.signalCode === null;
const inputBytesOf = (child: ChildProcess): number | undefined => (child.stdin as Socket | null)?.bytesWritten;

let isTracking = false;

/** Precedes each run of a handler. Only a handler's processes count, so the import need not subscribe. */
export function trackProcesses(): void {
  if (isTracking) return;
  isTracking = true;
  subscribe("child_process", noteProcess);
}

function noteProcess(message: unknown): void {
  const frame = current.getStore();
  if (!frame) return;
  const child = (message as { process: ChildProcess }).process;
  const entry = { child, point: `${frame.prefix}${frame.stepCount}` };
  const entries = started.get(frame.attempt) ?? new Set();
  started.set(frame.attempt, entries.add(entry));
  child.once("close", () => {
    left.delete(child);
    const key = keyOf(frame.attempt, entry);
    if (![...left.values()].some((earlier) => earlier.key === key)) entries.delete(entry);
  });
}

function keyOf(attempt: Attempt, { child, point }: Started): string {
  return JSON.stringify([attempt.lease.task_id, point, child.spawnargs]);
}

/** Follows each run of a handler. */
export function stopEarlierProcesses(attempt: Attempt): void {
  const entries = started.get(attempt);
  if (!entries) return;
  const groups = new Map<string, ChildProcess[]>();
  for (const entry of entries) {
    const key = keyOf(attempt, entry);
    groups.set(key, [...groups.get(key) ?? [], entry.child]);
  }
  for (const [child, { key, siblings, inputBytes }] of left) {
    const repeats = groups.get(key) ?? [];
    if (repeats.length < siblings || !repeats.every(wasStopped) || inputBytes !== inputBytesOf(child)) continue;
    left.delete(child);
    if (repeats[0].stdin?.writableEnded) child.stdin?.on("error", () => {}).end(); // the process may have closed its end
    if (repeats[0].killed) child.kill(repeats[0].signalCode ?? "SIGTERM");
  }
  for (const [key, children] of groups) {
    for (const child of children.filter(isRunning)) left.set(child, { key, siblings: children.length, inputBytes: inputBytesOf(child) });
  }
}

export function warnOfLeftProcess(attempt: Attempt): void {
  const child = [...started.get(attempt) ?? []].map((entry) => entry.child).find(isRunning);
  if (!child) return;
  const { action, target, task_id: id } = attempt.lease;
  attempt.cluster.warnOnce(`process ${action}:${target}`, `task ${id} is suspended, but its process ${child.spawnfile} still runs; ` +
    "a suspension runs no finally block, so stop the process with t.defer(() => client.close())");
}
