// Starts the secure cluster that all tests share, and points QUORATE_* at it.

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

const startMs = 120_000;
const starts = 3; // another process may take a port before a node listens on it

async function freeAddresses(count: number): Promise<string[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = servers.map((server) => `127.0.0.1:${(server.address() as AddressInfo).port}`);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return addresses;
}

async function start(binary: string, dir: string, nodes: ChildProcess[]): Promise<void> {
  const env = { HOME: dir };
  const cli = async (...args: string[]) => (await promisify(execFile)(binary, args, { env })).stdout.trim();
  writeFileSync(join(dir, "key"), await cli("keygen"), { mode: 0o600 });
  const addresses = await freeAddresses(9);
  const [api, peer, gossip] = [0, 3, 6].map((at) => addresses.slice(at, at + 3));
  for (const i of [0, 1, 2]) {
    const log = openSync(join(dir, `n${i}.log`), "w");
    nodes.push(spawn(binary, [
      "start", "--data-dir", join(dir, `n${i}`), "--node-id", `n${i}`, "--api", api[i], "--peer", peer[i], "--gossip", gossip[i],
      "--join", gossip.join(","), "--bootstrap-expect", "3", "--shards", "2", "--cluster-key", join(dir, "key"),
    ], { env, stdio: ["ignore", log, log] }));
  }
  const socket = `unix:${join(dir, "n0", "admin.sock")}`;
  for (const deadline = Date.now() + startMs; ; await pause(100)) { // the nodes are other processes
    const exited = nodes.findIndex((node) => node.exitCode !== null);
    if (exited >= 0) throw new Error(readFileSync(join(dir, `n${exited}.log`), "utf8"));
    try {
      await cli("fleet", "put", "default", "--auto-approve", "pay:*", "--api", socket);
      break;
    } catch (e) {
      if (Date.now() > deadline) throw e;
    }
  }
  Object.assign(process.env, {
    QUORATE_API: api.map((address) => `https://${address}`).join(","),
    QUORATE_TOKEN: await cli("token", "create", "--name", "tests", "--role", "agent,submitter", "--api", socket),
    QUORATE_TLS_CA: JSON.parse(await cli("cluster", "ca", "--json", "--api", socket)).authority,
    QUORATE_PATIENCE: "120s",
    ADMIN_SOCKET: socket,
  });
}

export default async function setup(): Promise<() => Promise<void>> {
  const binary = process.env.QUORATE_BINARY;
  if (!binary) throw new Error("run the tests with run.sh");
  for (let tried = 1; ; tried++) {
    const dir = mkdtempSync(join(tmpdir(), "frameworks-"));
    const nodes: ChildProcess[] = [];
    const stop = async () => {
      await Promise.all(nodes.map((node) => node.kill("SIGKILL") && once(node, "exit")));
      rmSync(dir, { recursive: true });
    };
    try {
      await start(binary, dir, nodes);
      return stop;
    } catch (e) {
      await stop();
      if (tried === starts) throw e;
    }
  }
}
