// The handles of a key and of its messages.

import { decode } from "../core/decode.js";
import { WaitTimeoutError } from "../core/errors.js";
import type { KeyHandle, KeyStatus, Message, WaitOptions } from "../core/keyed-types.js";
import { requireKnown, typeName } from "../core/options.js";
import type { Handle, TaskStatus } from "../core/types.js";
import type { Cluster } from "../transport/cluster.js";
import { handleOf, resultOf } from "./handle.js";
import { longPoll } from "./long-poll.js";
import { publishedValues } from "./values.js";

const maxKeyBytes = 256;

export interface KeyRef {
  fleet_id?: string;
  capability: string;
  key: string;
}

interface Reply {
  task_id: string;
  task?: TaskStatus;
}

/** The cluster would replace a lone surrogate, and so merge two keys. */
export function requireText(what: string, text: unknown): void {
  const fits = typeof text === "string" && text !== "" && Buffer.byteLength(text) <= maxKeyBytes;
  if (fits && !/\p{Cs}/u.test(text)) return;
  const shown = typeof text === "string" ? JSON.stringify(text.slice(0, 60)) : `a value of type ${typeName(text)}`;
  throw new TypeError(`${what} is ${shown}; use 1 to ${maxKeyBytes} bytes of text`);
}

function queryOf({ fleet_id: fleet, capability, key }: KeyRef): string {
  return `capability=${encodeURIComponent(capability)}&key=${encodeURIComponent(key)}${fleet ? `&fleet_id=${encodeURIComponent(fleet)}` : ""}`;
}

export function keyHandleOf<Out>(cluster: Cluster, ref: KeyRef): KeyHandle<Out> {
  const status = (): Promise<KeyStatus> => cluster.call("GET", `/v1/keyed?${queryOf(ref)}`);
  return {
    ...publishedValues(cluster, `/v1/keyed/values?${queryOf(ref)}&`, `key "${ref.key}"`),
    key: ref.key,
    status,
    state: async () => (decode(await status(), "state", cluster.strict) ?? undefined) as Out | undefined,
    async delete(options = {}) {
      requireKnown(options, ["erase"]);
      await cluster.call("POST", "/v1/keyed/delete", { body: { ...ref, erase: options.erase } });
    },
    message: (id) => messageOf(cluster, ref, id),
  };
}

export function messageOf<Out>(cluster: Cluster, ref: KeyRef, id: string): Message<Out> {
  if (!id) throw new TypeError("the message ID is empty");
  const reply = async (outcome: boolean, options: WaitOptions = {}): Promise<Reply> => {
    const path = `/v1/keyed/reply?${queryOf(ref)}&message=${encodeURIComponent(id)}&outcome=${outcome}&`;
    const last = await longPoll<Reply>(cluster, () => path, (each) => Boolean(outcome ? each.task : each.task_id), options);
    if (!last?.task_id) throw new WaitTimeoutError(`no run of key "${ref.key}" has read message ${id} yet; the key's status() names its open run`);
    return last;
  };
  const run = async (options?: WaitOptions): Promise<Handle<Out>> => handleOf(cluster, (await reply(false, options)).task_id);
  return {
    id,
    run,
    async result(options) {
      const { task_id: owner, task } = await reply(true, options);
      if (!task) throw new WaitTimeoutError(`the run that has read message ${id} is unfinished; see \`quorate task why ${owner}\``);
      return resultOf(cluster, owner, task);
    },
    async *stream(options = {}) {
      requireKnown(options, ["after", "signal"]);
      yield* (await run({ signal: options.signal })).stream(options);
    },
  };
}
