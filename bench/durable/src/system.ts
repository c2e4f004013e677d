// What each system implements. Handlers run in the benchmark's own process, so one clock times both ends.

import type { Servers } from "./servers.ts";

export const stepsPerTask = 10;
export const children = 20;
export const value = "x".repeat(128);

/** Returns a key's state after a message. */
export const count = (state: number, text: string): number => state + text.length;

/** The handlers report to it. */
export interface Probe {
  /** A step was acknowledged. */
  stepped(): void;
  /** A handler has started, or started again after a suspension. */
  entered(id: string): void;
  /** A handler is about to wait. */
  waiting(id: string): void;
  /** A handler has received its signal. */
  resumed(id: string): void;
  tokens(): AsyncIterable<string>;
}

export interface System {
  /** Whether a handler that has waited for a second leaves the worker's memory. */
  suspends: boolean;
  /** Runs a task of stepsPerTask steps in sequence, each with `value`, and returns their total length. */
  steps(): Promise<number>;
  /** Runs a task that waits for `children` concurrent child tasks, and returns the sum of their inputs, from 0. */
  fanOut(): Promise<number>;
  /** Starts a task that waits for a signal, and returns the function that sends it. */
  awaitSignal(id: string): Promise<() => Promise<unknown>>;
  /** Starts a task that streams the probe's tokens, and reads them. */
  stream(id: string): AsyncIterable<string>;
  /** Starts a task that sleeps for a day. */
  sleep(id: string): Promise<unknown>;
  /** Has the key's handler add the message to its state with `count`, and returns the stored state. */
  message?(key: string, text: string): Promise<number>;
  /** Like message, but resolves when the message is stored. */
  post?(key: string, text: string): Promise<unknown>;
}

export interface Setup {
  servers: Servers;
  replicas: number;
  probe: Probe;
  /** The quorate executable. */
  quorate: string;
}
