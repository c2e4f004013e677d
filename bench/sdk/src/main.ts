// Measures one client library once, and prints the results as JSON. `make bench-peers WORKLOAD=sdk` runs it in rounds.
//
//   node src/main.ts typescript|bullmq|python|celery-threads|celery-prefork [--duration-ms 2000] [--quorate PATH] [--python PATH]

import path from "node:path";
import { parseArgs } from "node:util";
import { ready, Servers } from "../../durable/src/servers.ts";
import { Client } from "./client.ts";
import { bullmqStore, celeryStore, quorateStore, type Store } from "./stores.ts";

const local = (name: string): string => path.join(import.meta.dirname, "..", name);

const { positionals: [name], values: flags } = parseArgs({
  allowPositionals: true,
  options: {
    quorate: { type: "string", default: local("../../bin/quorate") }, python: { type: "string", default: local(".python/bin/python3") },
    "warm-up-ms": { type: "string", default: "2000" }, "duration-ms": { type: "string", default: "10000" },
  },
});

// The nominal rate converts a period to a number of tasks, so that the systems of a language get the same backlog.
const typescript = { language: "TypeScript", program: process.execPath, nominalRate: 8000, args: [] as string[] };
const python = { language: "Python", program: flags.python, nominalRate: 600, args: [] as string[] };
const celery = { ...python, script: "python/celery_client.py", start: celeryStore };
const systems = new Map([
  ["typescript", { ...typescript, script: "src/quorate-client.ts", start: quorateStore }],
  ["bullmq", { ...typescript, script: "src/bullmq-client.ts", start: bullmqStore }],
  ["python", { ...python, script: "python/quorate_client.py", start: quorateStore }],
  ["celery-threads", { ...celery, args: ["--pool=threads", "--concurrency=64"] }],
  ["celery-prefork", celery],
]);

/** Waits until the store has each task's result, which is its index. */
async function verify(store: Store, total: number): Promise<void> {
  const results = await ready("the last result", async () => {
    const stored = await store.results();
    if (stored.length < total) throw new Error(`${stored.length} of ${total} tasks have completed`);
    return stored;
  });
  if (results.length > total) throw new Error(`${total} submissions have created ${results.length} tasks`);
  const found = new Set(results);
  for (let index = 0; index < total; index++) if (!found.has(index)) throw new Error(`no task has the result ${index}`);
}

let client: Client | undefined;

async function measure(servers: Servers): Promise<object[]> {
  const system = systems.get(name);
  if (!system) throw new Error(`the first argument must be one of ${[...systems.keys()].join(", ")}`);
  const tasksIn = (ms: string): number => Math.max(Math.ceil(system.nominalRate * Number(ms) / 1000), 1);
  const measured = tasksIn(flags["duration-ms"]);
  const warmUp = Math.min(tasksIn(flags["warm-up-ms"]), Math.ceil(measured / 4));
  const total = warmUp + measured;
  const store = await system.start(servers, flags.quorate);
  const env = { PATH: process.env.PATH, HOME: servers.dir, PYTHONPATH: local("../../node/client/python") }; // without the user's settings
  const values = [];
  for (const mode of ["submit", "work"]) {
    await client?.kill();
    client = new Client([system.program, local(system.script), mode, ...[store.port, warmUp, total].map(String), ...system.args], env);
    const { seconds, cpuSeconds } = await client.measure();
    const metric = `${system.language} ${mode}`;
    values.push({ metric, unit: "tasks/s", value: measured / seconds });
    if (cpuSeconds > 0) values.push({ metric: `${metric}, CPU`, unit: "µs/task", value: 1e6 * cpuSeconds / measured, lower: true });
  }
  await verify(store, total);
  return values;
}

const failed = Promise.withResolvers<never>();
const servers = new Servers(failed.reject);
for (const event of ["SIGTERM", "SIGINT", "SIGHUP", "uncaughtException", "unhandledRejection"]) process.on(event, failed.reject);
try {
  console.log(JSON.stringify(await Promise.race([measure(servers), failed.promise])));
} catch (e) {
  console.error(e);
  process.exitCode = 1;
}
await client?.kill();
await servers.close();
process.exit();
