// Stores the options of a worker's handlers in the cluster, which applies them for every submitter.

import { QuorateError, UnavailableError } from "../core/errors.js";
import { pause, type Signal } from "../core/timers.js";
import type { Cluster } from "../transport/cluster.js";

const outageRetryMs = 200;
const upgradeRetryMs = 5000;

/** Resolves when the worker may lease tasks. During an upgrade of the cluster, it continues in the background until the signal aborts. */
export function declareHandlers(cluster: Cluster, agentId: string, declarations: object[], signal: Signal): Promise<void> {
  return new Promise((proceed, reject) => {
    send(cluster, { agent_id: agentId, declarations }, signal, proceed).then(proceed, reject);
  });
}

async function send(cluster: Cluster, body: object, signal: Signal, onUpgrade: () => void): Promise<void> {
  while (!signal.aborted) {
    try {
      const { warnings } = await cluster.call<{ warnings?: string[] }>("POST", "/v1/declarations", { body, patienceMs: 0, signal });
      for (const warning of warnings ?? []) cluster.warn(warning);
      return;
    } catch (e) {
      if (signal.aborted) return;
      if (!(e instanceof QuorateError)) throw e;
      if (e.status === 404 || e.status === 405) return; // an older node
      if (e.code === "upgrade_not_finished") {
        onUpgrade();
        await pause(upgradeRetryMs, signal);
      } else if (e instanceof UnavailableError) {
        await pause(outageRetryMs, signal);
      } else {
        return cluster.warn(`the handlers' options apply only to tasks that are submitted through their declarations: ${e.message}`);
      }
    }
  }
}
