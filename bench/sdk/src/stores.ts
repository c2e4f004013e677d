// The server of each system, and how its stored results are read.

import path from "node:path";
import { Redis } from "ioredis";
import { fetchOK, freePorts, ready, type Servers } from "../../durable/src/servers.ts";

export interface Store {
  port: number;
  /** Returns the results of all completed tasks. */
  results(): Promise<unknown[]>;
}

export async function quorateStore(servers: Servers, executable: string): Promise<Store> {
  const ports = await freePorts(3);
  const [api, peer, gossip] = ports.map((port) => `127.0.0.1:${port}`);
  servers.start("node", path.resolve(executable), [
    "start", "--data-dir", "node", "--api", api, "--peer", peer, "--gossip", gossip, "--join", gossip, "--bootstrap-expect", "1",
  ]);
  await ready("Quorate", () => fetchOK(`http://${api}/readyz`));
  return {
    port: ports[0],
    async results() {
      const results = [];
      let cursor = "";
      do {
        const page = JSON.parse(await fetchOK(`http://${api}/v1/tasks?state=completed&limit=1000&cursor=${encodeURIComponent(cursor)}`));
        for (const task of page.tasks) results.push(task.result);
        cursor = page.next_cursor;
      } while (cursor);
      return results;
    },
  };
}

async function redisStore(servers: Servers, read: (redis: Redis) => Promise<unknown[]>): Promise<Store> {
  const [port] = await freePorts(1);
  servers.start("redis", "redis-server", [
    "--bind", "127.0.0.1", "--port", String(port), "--appendonly", "yes", "--appendfsync", "always", "--save", "", "--auto-aof-rewrite-percentage", "0",
  ], { env: { PATH: process.env.PATH } });
  const redis = new Redis(port, "127.0.0.1", { enableAutoPipelining: true }).on("error", () => {}); // commands report their own errors
  await ready("Redis", () => redis.ping());
  return { port, results: () => read(redis) };
}

export function bullmqStore(servers: Servers): Promise<Store> {
  return redisStore(servers, async (redis) => {
    const ids = await redis.zrange("bull:bench:completed", "0", "-1");
    return Promise.all(ids.map(async (id) => JSON.parse(await redis.hget(`bull:bench:${id}`, "returnvalue") ?? "null")));
  });
}

export function celeryStore(servers: Servers): Promise<Store> {
  return redisStore(servers, async (redis) => {
    const records = await redis.mget(await redis.keys("celery-task-meta-*"));
    return records.map((record) => JSON.parse(record ?? "{}").result);
  });
}
