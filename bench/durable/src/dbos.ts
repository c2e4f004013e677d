// DBOS, a library over PostgreSQL. Workflows and children start in this process without a queue, which is its fastest way.

import { DBOS } from "@dbos-inc/dbos-sdk";
import { startPostgres } from "./postgres.ts";
import { children, type Setup, stepsPerTask, type System, value } from "./system.ts";

const dayMs = 86_400_000;

export async function start({ servers, replicas, probe }: Setup): Promise<System> {
  const steps = DBOS.registerWorkflow(async () => {
    let length = 0;
    for (let i = 0; i < stepsPerTask; i++) {
      length += (await DBOS.runStep(async () => value, { name: `step${i}` })).length;
      probe.stepped();
    }
    return length;
  }, { name: "steps" });
  const child = DBOS.registerWorkflow(async (n: number) => n, { name: "child" });
  const parent = DBOS.registerWorkflow(async () => {
    const handles = await Promise.all([...Array(children).keys()].map((n) => DBOS.startWorkflow(child)(n)));
    return (await Promise.all(handles.map((handle) => handle.getResult()))).reduce((sum, n) => sum + n, 0);
  }, { name: "parent" });
  const waiter = DBOS.registerWorkflow(async (id: string) => {
    probe.entered(id);
    probe.waiting(id);
    await DBOS.recv("go", dayMs / 1000);
    probe.resumed(id);
  }, { name: "signal" });
  const writer = DBOS.registerWorkflow(async () => {
    await DBOS.runStep(async () => {
      for await (const token of probe.tokens()) await DBOS.writeStream("text", token);
    }, { name: "text" });
    await DBOS.closeStream("text");
  }, { name: "stream" });
  const sleeper = DBOS.registerWorkflow(async (id: string) => {
    probe.waiting(id);
    await DBOS.sleep(dayMs);
  }, { name: "sleep" });
  DBOS.setConfig({
    name: "bench", systemDatabaseUrl: await startPostgres(servers, replicas), logLevel: "error", enableOTLP: false, tracingEnabled: false,
    systemDatabasePoolSize: 32, // more commits can share an fsync than with the default of 10
    notificationCoalesceMs: 1, // the minimum; the default adds up to 10 ms to each token
  });
  await DBOS.launch();
  return {
    suspends: false,
    steps: () => steps(),
    fanOut: () => parent(),
    async awaitSignal(id) {
      const { workflowID } = await DBOS.startWorkflow(waiter)(id);
      return () => DBOS.send(workflowID, true, "go");
    },
    async *stream() {
      yield* DBOS.readStream<string>((await DBOS.startWorkflow(writer)()).workflowID, "text");
    },
    sleep: (id) => DBOS.startWorkflow(sleeper)(id),
  };
}
