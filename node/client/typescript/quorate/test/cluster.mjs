// A development cluster for the tests of one file.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

export const binary = process.env.QUORATE_BINARY;

/** @returns {Promise<{api: string, cli(...args: string[]): Promise<unknown>, stop(): Promise<unknown>}>} */
export async function startCluster() {
  const child = spawn(binary, ["dev", "--api-port", "0"], { env: {}, stdio: ["ignore", "pipe", "inherit"] });
  let api;
  for await (const line of createInterface(child.stdout)) {
    api = /QUORATE_API=([^;]+)/.exec(line)?.[1];
    if (api) break;
  }
  assert.ok(api, "quorate dev has exited");
  child.stdout.resume();
  return {
    api,
    cli: (...args) => promisify(execFile)(binary, [...args, "--api", api], { env: {} }),
    stop() {
      child.kill();
      return once(child, "exit");
    },
  };
}
