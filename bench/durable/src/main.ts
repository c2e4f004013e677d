// Measures one durable execution system once, and prints the results as JSON. `make bench-peers` runs it in rounds.
//
//   node src/main.ts quorate|dbos|restate [--replicas 3] [--waiting 100000] [--keys 256] [--only steps]

import { parseArgs } from "node:util";
import { Servers } from "./servers.ts";
import type { Setup, System } from "./system.ts";
import { fanOut, heldSignal, memory, messages, Recorder, suspendedSignal, throughput, tokens, type Value } from "./workloads.ts";

// Only one system's library is loaded, so that the others cost it no memory and no async hooks.
const systems = new Map<string, () => Promise<{ start(setup: Setup): Promise<System> }>>([
  ["quorate", () => import("./quorate.ts")], ["dbos", () => import("./dbos.ts")], ["restate", () => import("./restate.ts")],
]);

async function measure(servers: Servers): Promise<Value[]> {
  const { positionals: [name], values: flags } = parseArgs({
    allowPositionals: true,
    options: {
      quorate: { type: "string", default: "../../bin/quorate" }, replicas: { type: "string", default: "1" }, only: { type: "string" },
      "warm-up-ms": { type: "string", default: "2000" }, "duration-ms": { type: "string", default: "10000" }, waiting: { type: "string" },
      keys: { type: "string" },
    },
  });
  const load = systems.get(name);
  if (!load) throw new Error(`the first argument must be one of ${[...systems.keys()].join(", ")}`);
  const probe = new Recorder().setMaxListeners(0);
  const system = await (await load()).start({ servers, probe, replicas: Number(flags.replicas), quorate: flags.quorate });
  if (flags.waiting) return memory(system, probe, servers, Number(flags.waiting));
  if (flags.keys) return messages(system, Number(flags.keys), Number(flags["warm-up-ms"]), Number(flags["duration-ms"]));
  const workloads = {
    steps: () => throughput(system, probe, Number(flags["warm-up-ms"]), Number(flags["duration-ms"])),
    children: () => fanOut(system),
    held: () => heldSignal(system, probe),
    ...(system.suspends && { suspended: () => suspendedSignal(system, probe) }),
    tokens: () => tokens(system, probe),
  };
  const values = [];
  for (const [workload, run] of Object.entries(workloads)) if (flags.only?.split(",").includes(workload) ?? true) values.push(await run());
  return values;
}

for (const name of Object.keys(process.env)) if (/^(QUORATE|DBOS|RESTATE)_/.test(name)) delete process.env[name];
process.env.RESTATE_LOGGING = "ERROR";

const failed = Promise.withResolvers<never>();
const servers = new Servers(failed.reject);
for (const event of ["SIGTERM", "SIGINT", "uncaughtException", "unhandledRejection"]) process.on(event, failed.reject);
try {
  console.log(JSON.stringify(await Promise.race([measure(servers), failed.promise])));
} catch (e) {
  console.error(e);
  process.exitCode = 1;
}
process.stdout.write = process.stderr.write = () => true; // the libraries would report that their servers are gone
await servers.close();
process.exit();
