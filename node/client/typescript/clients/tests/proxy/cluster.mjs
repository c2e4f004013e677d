// A secure cluster of three processes, so that a test can kill one.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

const binary = process.env.QUORATE_BINARY;

/** Polls another process until `check` does not throw. */
export async function eventually(check) {
  for (const deadline = Date.now() + 60_000; ; await pause(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

export const kill = (child) => child.kill("SIGKILL") && once(child, "exit");

async function freeAddresses(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = servers.map((server) => `127.0.0.1:${server.address().port}`);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return addresses;
}

/** The cluster ends with the test `c`. Clients begin at the first node, and `admin` uses the last. */
export async function startCluster(c) {
  const dir = mkdtempSync(join(tmpdir(), "proxy-"));
  const env = { HOME: dir };
  const cli = async (args, input) => {
    const running = promisify(execFile)(binary, args, { env });
    running.child.stdin.end(input);
    return (await running).stdout.trim();
  };
  writeFileSync(join(dir, "key"), await cli(["keygen"]), { mode: 0o600 });
  const addresses = await freeAddresses(9);
  const [api, peer, gossip] = [0, 3, 6].map((at) => addresses.slice(at, at + 3));
  const nodes = [0, 1, 2].map((i) => spawn(binary, [
    "start", "--data-dir", join(dir, `n${i}`), "--node-id", `n${i}`, "--api", api[i], "--peer", peer[i], "--gossip", gossip[i],
    "--join", gossip.join(","), "--bootstrap-expect", "3", "--shards", "4", "--cluster-key", join(dir, "key"), "--log-level", "error",
  ], { env, stdio: ["ignore", "ignore", "inherit"] }));
  c.after(async () => {
    await Promise.all(nodes.map(kill));
    rmSync(dir, { recursive: true });
  });
  const admin = (args, input) => cli([...args, "--api", `unix:${join(dir, "n2", "admin.sock")}`], input);
  await eventually(() => admin(["fleet", "put", "default"]));
  const token = await admin(["token", "create", "--name", "tests", "--role", "agent,submitter"]);
  const ca = JSON.parse(await admin(["cluster", "ca", "--json"])).authority;
  return { nodes, admin, dir, login: { api: api.map((address) => `https://${address}`).join(), token, ca } };
}
