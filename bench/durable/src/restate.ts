// Restate, whose server calls the handlers over bidirectional HTTP/2. It uses plain services and awakeables,
// which cost less than its workflows and durable promises.

import { once } from "node:events";
import fs from "node:fs";
import http2 from "node:http2";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { createPubsubObject } from "@restatedev/pubsub";
import { createPubsubClient } from "@restatedev/pubsub-client";
import * as restate from "@restatedev/restate-sdk";
import { connect } from "@restatedev/restate-sdk-clients";
import { fetchOK, freePorts, ready } from "./servers.ts";
import { children, count, type Probe, type Setup, stepsPerTask, type System, value } from "./system.ts";

const partitions = 1; // on two cores, this gives 1.6 times the steps of the default, 24

/** Returns the first node's ingress and admin URLs. */
async function startNodes({ servers, replicas }: Setup): Promise<[ingress: string, admin: string]> {
  const program = fileURLToPath(import.meta.resolve(`@restatedev/restate-server-${process.platform}-${process.arch}/bin/restate-server`));
  const addresses = (await freePorts(3 * replicas)).map((port) => `127.0.0.1:${port}`);
  const [fabric, ingress, admin] = [0, 1, 2].map((i) => addresses.slice(i * replicas, (i + 1) * replicas));
  for (let i = 0; i < replicas; i++) {
    const config = path.join(servers.dir, `restate${i}.toml`);
    fs.writeFileSync(config, `
      node-name = "node${i}"
      disable-telemetry = true
      log-filter = "warn"
      listen-mode = "tcp"
      advertised-host = "127.0.0.1"
      bind-address = "${fabric[i]}"
      advertised-address = "http://${fabric[i]}"
      auto-provision = ${i === 0}
      default-num-partitions = ${partitions}
      default-replication = ${Math.min(replicas, 2)} # its recommendation for three nodes
      metadata-client.addresses = ${JSON.stringify(fabric.map((address) => `http://${address}`))}
      ingress.bind-address = "${ingress[i]}"
      admin.bind-address = "${admin[i]}"
      log-server.rocksdb-disable-wal-fsync = false
    `);
    servers.start(`restate${i}`, program, ["--config-file", config], { env: { DO_NOT_TRACK: "1" } });
  }
  for (const address of ingress) await ready("Restate", () => fetchOK(`http://${address}/restate/health`));
  return [`http://${ingress[0]}`, `http://${admin[0]}`];
}

function serviceOf(probe: Probe, awakeables: Map<string, string>, publish: (topic: string, token: string) => PromiseLike<unknown>) {
  const child = restate.service({ name: "child", handlers: { run: async (_: restate.Context, n: number) => n } });
  const bench = restate.service({
    name: "bench",
    handlers: {
      async steps(ctx: restate.Context) {
        let length = 0;
        for (let i = 0; i < stepsPerTask; i++) {
          length += (await ctx.run(`step${i}`, () => value)).length;
          probe.stepped();
        }
        return length;
      },
      async parent(ctx: restate.Context) {
        const results = await restate.RestatePromise.all([...Array(children).keys()].map((n) => ctx.serviceClient(child).run(n)));
        return results.reduce((sum, n) => sum + n, 0);
      },
      // By default, it suspends a handler after a minute.
      signal: restate.createServiceHandler({ inactivityTimeout: 1000 }, async (ctx: restate.Context, id: string) => {
        probe.entered(id);
        const signal = ctx.awakeable();
        awakeables.set(id, signal.id);
        probe.waiting(id);
        await signal.promise;
        probe.resumed(id);
      }),
      async stream(ctx: restate.Context, id: string) {
        await ctx.run("text", async () => {
          for await (const token of probe.tokens()) await publish(id, token);
        });
      },
      sleep: restate.createServiceHandler({ inactivityTimeout: 0 }, async (ctx: restate.Context, id: string) => {
        probe.waiting(id);
        await ctx.sleep({ days: 1 });
      }),
    },
  });
  return { bench, child };
}

const counter = restate.object({
  name: "counter",
  handlers: {
    async add(ctx: restate.ObjectContext, text: string) {
      const state = count(await ctx.get<number>("state") ?? 0, text);
      ctx.set("state", state);
      return state;
    },
  },
});

export async function start(setup: Setup): Promise<System> {
  const [url, admin] = await startNodes(setup);
  const ingress = connect({ url });
  const pubsub = createPubsubClient({ url, name: "pubsub", pullInterval: { milliseconds: 0 } }); // the default pauses for a second
  const awakeables = new Map<string, string>();
  const { bench, child } = serviceOf(setup.probe, awakeables, (topic, token) => pubsub.publish(topic, token));
  const endpoint = http2.createServer(restate.createEndpointHandler({ services: [bench, child, counter, createPubsubObject("pubsub")] }));
  await once(endpoint.listen(0, "127.0.0.1"), "listening");
  const body = JSON.stringify({ uri: `http://127.0.0.1:${(endpoint.address() as AddressInfo).port}` });
  await ready("Restate's admin API", () => fetchOK(`${admin}/deployments`, { method: "POST", headers: { "Content-Type": "application/json" }, body }));
  await ready("Restate's partitions", () => Promise.all(Array.from({ length: 4 * partitions }, () => ingress.serviceClient(child).run(0))));
  return {
    suspends: true,
    steps: async () => ingress.serviceClient(bench).steps(),
    fanOut: async () => ingress.serviceClient(bench).parent(),
    async awaitSignal(id) {
      await ingress.serviceSendClient(bench).signal(id);
      return async () => ingress.resolveAwakeable(awakeables.get(id) as string, true);
    },
    async *stream(id) {
      await ingress.serviceSendClient(bench).stream(id);
      yield* pubsub.pull({ topic: id, offset: 0 }) as AsyncIterable<string>;
    },
    sleep: async (id) => ingress.serviceSendClient(bench).sleep(id),
    message: async (key, text) => ingress.objectClient(counter, key).add(text),
    post: async (key, text) => ingress.objectSendClient(counter, key).add(text),
  };
}
