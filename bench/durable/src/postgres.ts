// PostgreSQL with fsync and synchronous commits. With replicas, a commit also waits for the fsync of one of two standbys.

import { execFile, execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { freePorts, ready, type Servers } from "./servers.ts";

const settings = {
  listen_addresses: "127.0.0.1", unix_socket_directories: "",
  fsync: "on", synchronous_commit: "on",
  shared_buffers: "512MB", max_wal_size: "4GB", // the defaults suit a very small machine
};

/** Debian keeps the server's programs out of PATH. */
function programDirectory(): string {
  const debian = "/usr/lib/postgresql";
  const versions = fs.existsSync(debian) ? fs.readdirSync(debian).sort((a, b) => Number(b) - Number(a)) : [];
  const candidates = [...(process.env.PATH ?? "").split(path.delimiter), ...versions.map((version) => path.join(debian, version, "bin"))];
  const found = candidates.map((dir) => path.join(dir, "postgres")).find((file) => fs.existsSync(file));
  if (!found) throw new Error("PostgreSQL is not installed; add the directory of postgres and initdb to PATH");
  return path.dirname(fs.realpathSync(found));
}

/** PostgreSQL refuses to run as root. */
function owner(dir: string): { uid?: number; gid?: number } {
  if (process.getuid?.() !== 0) return {};
  const [uid, gid] = ["-u", "-g"].map((flag) => Number(execFileSync("id", [flag, "nobody"])));
  fs.chownSync(dir, uid, gid);
  return { uid, gid };
}

/** Returns the primary's URL. */
export async function startPostgres(servers: Servers, replicas: number): Promise<string> {
  const [bin, user, ports] = [programDirectory(), owner(servers.dir), await freePorts(replicas)];
  const run = async (program: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(path.join(bin, program), args, { cwd: servers.dir, env: {}, ...user })).stdout;
  const start = (i: number): void => {
    const all = { ...settings, port: ports[i], synchronous_standby_names: replicas > 1 ? "ANY 1 (*)" : "" };
    const args = Object.entries(all).flatMap(([name, value]) => ["-c", `${name}=${value}`]);
    servers.start(`postgres${i}`, path.join(bin, "postgres"), ["-D", `data${i}`, ...args], user, "SIGQUIT"); // it then ends its own children
  };
  const url = `postgresql://postgres@127.0.0.1:${ports[0]}/postgres`;
  await run("initdb", "--pgdata=data0", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-sync");
  start(0);
  await ready("PostgreSQL", () => run("psql", url, "--command=select 1"));
  for (let i = 1; i < replicas; i++) {
    await run("pg_basebackup", `--dbname=${url}`, `--pgdata=data${i}`, "--write-recovery-conf", "--checkpoint=fast", "--no-sync");
    start(i);
  }
  await ready("replication", async () => {
    const standbys = Number(await run("psql", url, "--tuples-only", "--command=select count(*) from pg_stat_replication where sync_state = 'quorum'"));
    if (standbys !== replicas - 1) throw new Error(`${standbys} standbys are synchronous`);
  });
  return url;
}
