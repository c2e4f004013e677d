// The measurements, which are the same for every system. Each checks the results that it times.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { Servers } from "./servers.ts";
import { children, type Probe, stepsPerTask, type System, value } from "./system.ts";

const openTasks = 256;
const burst = 8; // messages to a key, of which only the last one's reply is awaited
const samples = 25; // of each latency, after warmUpSamples
const warmUpSamples = 5;
const heldMs = 20; // from a handler's wait to its signal
const suspendedMs = 1500;
const tokenMs = 20;
const settleMs = 10_000; // before memory is read

/** The fields of the Go harness's Value. */
export interface Value {
  metric: string;
  unit: string;
  value: number;
  lower?: boolean;
}

export class Recorder extends EventEmitter implements Probe {
  steps = 0;
  waits = 0;
  readonly runs = new Map<string, number>();
  readonly tokenTimes: number[] = [];

  stepped(): void {
    this.steps++;
  }

  entered(id: string): void {
    this.runs.set(id, (this.runs.get(id) ?? 0) + 1);
  }

  waiting(id: string): void {
    this.waits++;
    this.emit(`waiting ${id}`);
  }

  resumed(id: string): void {
    this.emit(`resumed ${id}`, performance.now());
  }

  /** One character each. The next follows when the reader has this one, so that no system has a backlog. */
  async *tokens(): AsyncIterable<string> {
    for (let i = 0; i < warmUpSamples + samples; i++) {
      const read = once(this, "read");
      this.tokenTimes.push(performance.now());
      yield "x";
      await Promise.all([read, sleep(tokenMs)]);
    }
  }
}

function median(metric: string, times: number[]): Value {
  const sorted = times.slice(warmUpSamples).sort((a, b) => a - b);
  return { metric: `${metric}, p50`, unit: "ms", value: sorted[sorted.length >> 1], lower: true };
}

async function sample(measure: (i: number) => Promise<number>): Promise<number[]> {
  const times = [];
  for (let i = 0; i < warmUpSamples + samples; i++) times.push(await measure(i));
  return times;
}

/** A closed loop, from the submission of each task to its result. */
export async function throughput(system: System, probe: Recorder, warmUpMs: number, durationMs: number): Promise<Value> {
  await system.steps(); // the warm-up does not include the start of the worker
  let running = true;
  const loops = Promise.all(Array.from({ length: openTasks }, async () => {
    while (running) assert.equal(await system.steps(), stepsPerTask * value.length);
  }));
  await Promise.race([loops, sleep(warmUpMs)]);
  const [before, started] = [probe.steps, performance.now()];
  await Promise.race([loops, sleep(durationMs)]);
  const rate = (probe.steps - before) / ((performance.now() - started) / 1000);
  running = false;
  await loops;
  return { metric: "steps", unit: "steps/s", value: rate };
}

/** One closed loop for each key. The time includes the last reply, so a backlog does not count. */
export async function messages({ message, post }: System, keys: number, warmUpMs: number, durationMs: number): Promise<Value[]> {
  assert.ok(message && post, "this system has no state per key");
  const rate = async (phase: string, perReply: number, ms: number): Promise<number> => {
    const started = performance.now();
    let processed = 0;
    await Promise.all(Array.from({ length: keys }, async (_, i) => {
      const key = `${phase}${i}`;
      for (let sent = perReply; performance.now() < started + ms; sent += perReply) {
        for (let n = 1; n < perReply; n++) await post(key, value);
        assert.equal(await message(key, value), sent * value.length, `${key} has lost or repeated a message`);
        processed += perReply;
      }
    }));
    return processed / ((performance.now() - started) / 1000);
  };
  await message("first", value); // the warm-up does not include the start of the worker
  await rate("warm", 1, warmUpMs);
  return [
    { metric: "each awaited", unit: "messages/s", value: await rate("single", 1, durationMs) },
    { metric: `bursts of ${burst}`, unit: "messages/s", value: await rate("burst", burst, durationMs) },
  ];
}

export async function fanOut(system: System): Promise<Value> {
  return median(`${children} children`, await sample(async () => {
    const started = performance.now();
    assert.equal(await system.fanOut(), (children * (children - 1)) / 2);
    return performance.now() - started;
  }));
}

async function startWaiter(system: System, probe: Recorder, id: string): Promise<() => Promise<number>> {
  const [send] = await Promise.all([system.awaitSignal(id), once(probe, `waiting ${id}`)]);
  return async () => {
    const started = performance.now();
    const [[resumed]] = await Promise.all([once(probe, `resumed ${id}`), send()]);
    return resumed - started;
  };
}

export async function heldSignal(system: System, probe: Recorder): Promise<Value> {
  return median("signal, held", await sample(async (i) => {
    const resume = await startWaiter(system, probe, `held${i}`);
    await sleep(heldMs);
    return resume();
  }));
}

export async function suspendedSignal(system: System, probe: Recorder): Promise<Value> {
  const resume = await Promise.all(Array.from({ length: warmUpSamples + samples }, (_, i) => startWaiter(system, probe, `suspended${i}`)));
  await sleep(suspendedMs);
  return median("signal, suspended", await sample(async (i) => {
    const ms = await resume[i]();
    assert.equal(probe.runs.get(`suspended${i}`), 2, "the handler was not suspended; the machine is too busy to measure this");
    await sleep(heldMs / 2); // the resumed task completes
    return ms;
  }));
}

export async function tokens(system: System, probe: Recorder): Promise<Value> {
  const times = [];
  for await (const text of system.stream("tokens")) {
    assert.equal(text, "x");
    times.push(performance.now() - probe.tokenTimes[times.length]);
    probe.emit("read");
    if (times.length === warmUpSamples + samples) break;
  }
  assert.equal(times.length, warmUpSamples + samples);
  return median("token to reader", times);
}

export async function memory(system: System, probe: Recorder, servers: Servers, tasks: number): Promise<Value[]> {
  const read = async (): Promise<number[]> => {
    await sleep(settleMs);
    assert.ok(globalThis.gc, "run node with --expose-gc");
    globalThis.gc();
    const { heapUsed, external } = process.memoryUsage();
    return [servers.memory(), (heapUsed + external) / 2 ** 20];
  };
  await system.steps();
  const before = await read();
  let next = 0;
  await Promise.all(Array.from({ length: openTasks }, async () => {
    while (next < tasks) {
      const id = `sleep${next++}`;
      await Promise.all([once(probe, `waiting ${id}`), system.sleep(id)]);
    }
  }));
  const after = await read();
  assert.ok(probe.waits >= tasks);
  const mib = (metric: string, value: number): Value => ({ metric, unit: "MiB", value, lower: true });
  return [mib("server", after[0]), mib("server, growth", after[0] - before[0]), mib("worker's heap, growth", after[1] - before[1])];
}
