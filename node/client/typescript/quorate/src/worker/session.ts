// Holds a connection open. If the process dies, the cluster sees it close and does not wait for the leases to expire.
//
// A silent connection may still work in the other direction, where its close would pass for the worker's exit. It therefore
// stays open until its successor has delivered an event.

import { randomUUID } from "node:crypto";

import { after, pause, Scope, type Signal } from "../core/timers.js";
import type { Cluster, Node } from "../transport/cluster.js";

const silenceMs = 15_000; // three pings
const retryMs = 200;

export class Session {
  private readonly silent = new Set<Scope>();
  private readonly process: string = randomUUID(); // tells a reconnection from a restart

  constructor(
    private readonly cluster: Cluster,
    private readonly agent: { agentId: string; generatedId: boolean; identifyProcess?: boolean },
    private readonly ended: Signal,
  ) {}

  async keep(): Promise<void> {
    const { cluster, ended, agent } = this;
    for (let node = cluster.current; !ended.aborted; node = cluster.current === node ? cluster.after(node) : cluster.current) {
      const opened = performance.now();
      const isFenced = await new Promise<boolean>((resolve) => void this.hold(node, () => resolve(false)).then(resolve));
      if (isFenced && !agent.generatedId) {
        cluster.warn(`another process uses the agent ID ${agent.agentId}; omit agentId to get a unique one`);
        await pause(silenceMs, ended);
      } else if (performance.now() - opened < 1000) {
        await pause(retryMs, ended);
      }
    }
  }

  /** Holds one connection until it ends, and returns whether another session has replaced it. */
  private async hold(node: Node, onSilence: () => void): Promise<boolean> {
    const { cluster, silent } = this;
    const scope = new Scope(this.ended);
    const token = cluster.token.current();
    let tail = "";
    let cancel = (): void => {}; // a buffering proxy passes no pings, so silence counts only after the first
    try {
      const path = `/v1/agents/${encodeURIComponent(this.agent.agentId)}/session`;
      const headers: Record<string, string> = { ...cluster.headers, "X-Quorate-Keepalives": "true" };
      if (this.agent.identifyProcess) headers["X-Quorate-Process"] = this.process;
      const response = await node.request("POST", path, headers, "{}", scope, true);
      const { socket } = response;
      for await (const chunk of response.setEncoding("utf8")) {
        if (silent.has(scope)) continue;
        tail = chunk as string;
        if (/"(hello|ping)"/.test(tail)) silent.forEach((predecessor) => predecessor.close()); // not for a proxy's page
        socket.setKeepAlive(false); // the timer replaces TCP keepalive, which resets a silent connection after 11 to 25 s
        cancel();
        cancel = after(silenceMs, () => {
          silent.add(scope);
          onSilence();
        });
      }
      if (response.statusCode === 401) cluster.rejected(node, token, response.statusCode, tail); // reloads a refused token
    } catch {
      // the lease requests report connection failures
    } finally {
      cancel();
      scope.close();
      silent.delete(scope);
    }
    return tail.includes("session_fenced");
  }
}
