// Quorate with its default settings.

import path from "node:path";
import { App } from "quorate";
import { fetchOK, freePorts, ready } from "./servers.ts";
import { children, count, type Setup, stepsPerTask, type System, value } from "./system.ts";

const slots = 1024;

async function startNodes({ servers, replicas, quorate }: Setup): Promise<string[]> {
  const addresses = (await freePorts(3 * replicas)).map((port) => `127.0.0.1:${port}`);
  const [api, peer, gossip] = [0, 1, 2].map((i) => addresses.slice(i * replicas, (i + 1) * replicas));
  for (let i = 0; i < replicas; i++) {
    servers.start(`node${i}`, path.resolve(quorate), [
      "start", "--data-dir", `node${i}`, "--api", api[i], "--peer", peer[i], "--gossip", gossip[i], "--join", gossip.join(","), "--bootstrap-expect", String(replicas),
    ]);
  }
  for (const address of api) await ready("Quorate", () => fetchOK(`http://${address}/readyz`));
  return api.map((address) => `http://${address}`);
}

export async function start(setup: Setup): Promise<System> {
  const { probe } = setup;
  const app = new App({ api: await startNodes(setup) });
  const steps = app.task("bench:steps", async (t) => {
    let length = 0;
    for (let i = 0; i < stepsPerTask; i++) {
      length += (await t.step(`step${i}`, () => value)).length;
      probe.stepped();
    }
    return length;
  });
  const child = app.task("bench:child", (_, n: number) => n);
  const parent = app.task("bench:parent", async (t) => {
    return (await t.map("child", child, Array(children).keys())).reduce((sum: number, n) => sum + (n as number), 0);
  });
  const waiter = app.task("bench:signal", async (t, id: string) => {
    probe.entered(id);
    probe.waiting(id);
    await t.signal("go");
    probe.resumed(id);
  });
  const writer = app.task("bench:stream", (t) => t.stream("text", () => probe.tokens()));
  const sleeper = app.task("bench:sleep", async (t, id: string) => {
    probe.waiting(id);
    await t.sleep("sleep", "1d");
  });
  const counter = app.task("bench:counter", async (t, state: number = 0) => (await t.signals<string>("add")).reduce(count, state), { keyed: true });
  void app.run({ slots, signal: new AbortController().signal }); // it ends with the process
  return {
    suspends: true,
    steps: async () => (await steps.submit()).result(),
    fanOut: async () => (await parent.submit()).result(),
    async awaitSignal(id) {
      const handle = await waiter.submit(id);
      return () => handle.signal("go", true);
    },
    async *stream() {
      for await (const event of (await writer.submit()).stream()) if (event.type === "text") yield event.text;
    },
    sleep: (id) => sleeper.submit(id),
    message: async (key, text) => (await counter.send(key, "add", text)).result(),
    post: (key, text) => counter.send(key, "add", text),
  };
}
