// Server processes on free loopback ports, with their data in one temporary directory.

import { type ChildProcess, spawn, type SpawnOptions } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const startMs = 120_000;

export async function freePorts(count: number): Promise<number[]> {
  const listeners = Array.from({ length: count }, () => net.createServer().listen(0, "127.0.0.1"));
  await Promise.all(listeners.map((listener) => once(listener, "listening")));
  const ports = listeners.map((listener) => (listener.address() as net.AddressInfo).port);
  await Promise.all(listeners.map((listener) => once(listener.close(), "close")));
  return ports;
}

/** Repeats the check until it no longer throws. */
export async function ready<T>(what: string, check: () => Promise<T>): Promise<T> {
  for (const until = performance.now() + startMs; ; await sleep(50)) {
    try {
      return await check();
    } catch (e) {
      if (performance.now() > until) throw new Error(`${what} is not ready after ${startMs / 1000} s`, { cause: e });
    }
  }
}

export async function fetchOK(url: string, init?: RequestInit): Promise<string> {
  const response = await fetch(url, { ...init, signal: AbortSignal.timeout(10_000) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${url}: status ${response.status}: ${text}`);
  return text;
}

/** The proportional set size of a process and its children, in MiB. Shared pages count once. It needs Linux. */
function memoryOf(pid: number, withChildren = true): number {
  try {
    const own = Number(/^Pss:\s+(\d+)/m.exec(fs.readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"))?.[1] ?? 0) / 1024;
    const pids = withChildren ? fs.readdirSync("/proc").filter((name) => /^\d+$/.test(name) && parentOf(name) === pid) : [];
    return pids.reduce((sum, child) => sum + memoryOf(Number(child), false), own);
  } catch (e) {
    if (withChildren) throw e;
    return 0; // a child that has exited
  }
}

function parentOf(pid: string): number {
  try {
    return Number(/^PPid:\s+(\d+)/m.exec(fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]);
  } catch {
    return 0;
  }
}

export class Servers {
  readonly dir = fs.mkdtempSync(path.join(tmpdir(), "quorate-peers-"));
  private readonly running = new Map<ChildProcess, NodeJS.Signals>();
  private closing = false;
  private readonly onExit: (error: Error) => void;

  /** `onExit` is called if a server ends by itself. */
  constructor(onExit: (error: Error) => void) {
    this.onExit = onExit;
  }

  /** The environment is empty apart from `options.env`, so that the user's settings affect no system. */
  start(name: string, program: string, args: string[], options: SpawnOptions = {}, stopSignal: NodeJS.Signals = "SIGKILL"): void {
    const logPath = path.join(this.dir, `${name}.log`);
    const log = fs.openSync(logPath, "w");
    const child = spawn(program, args, { cwd: this.dir, env: {}, ...options, stdio: ["ignore", log, log] });
    fs.closeSync(log);
    this.running.set(child, stopSignal);
    const ended = (cause: unknown): void => {
      this.running.delete(child);
      if (!this.closing) this.onExit(new Error(`${name} has ended (${cause}):\n${fs.readFileSync(logPath, "utf8").slice(-2000)}`));
    };
    child.on("error", ended).on("exit", (code, signal) => ended(code ?? signal));
  }

  memory(): number {
    return [...this.running.keys()].reduce((sum, child) => sum + memoryOf(child.pid as number), 0);
  }

  async close(): Promise<void> {
    this.closing = true;
    await Promise.all([...this.running].map(([child, signal]) => (child.kill(signal), once(child, "exit"))));
    fs.rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 });
  }
}
