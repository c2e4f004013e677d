// Reaches the private parts of LangGraph.js: the class of a compiled graph, and the interrupt counter in a node's scratchpad.

import { graphPackage, privateMember } from "./private-members.js";

export interface NodeConfig {
  metadata?: { langgraph_step?: number };
  configurable?: { checkpoint_ns?: string; __pregel_scratchpad?: { interruptCounter: number } };
}

export type Methods<Name extends string> = Record<Name, (...args: never[]) => unknown>;

/** Gives the graph a subclass, so that copies such as those of withConfig have the new methods too. */
export function overrideMethods<Name extends string>(graph: object, names: readonly Name[], override: (name: Name, inherited: Methods<Name>) => unknown): void {
  const Base = graph.constructor as new () => object;
  const { prototype } = class extends Base {};
  for (const name of names) Reflect.set(prototype, name, override(name, Base.prototype));
  Object.setPrototypeOf(graph, prototype);
}

/** Throws if the config is that of a graph's node, but has no interrupt counter. */
export function requireInterruptCounter(config?: NodeConfig): void {
  const isInGraph = config?.metadata?.langgraph_step !== undefined && config.configurable?.checkpoint_ns !== undefined;
  if (isInGraph) privateMember(graphPackage, privateMember(graphPackage, config.configurable ?? {}, "__pregel_scratchpad"), "interruptCounter");
}

/** Returns a config in which the calls of `interrupt` get the positions in `taken`. When those are used up, it adds the node's
 * next position that `mayTake` accepts. */
export function withInterruptPositions<Config extends NodeConfig>(config: Config | undefined, taken: number[], mayTake: (position: number) => boolean): Config | undefined {
  const shared = config?.configurable?.__pregel_scratchpad;
  if (!shared) return config;
  let last = -1;
  const scratchpad = new Proxy(shared, {
    get: (_, key) => (key === "interruptCounter" ? taken[last] ?? -1 : Reflect.get(shared, key)),
    set: (_, key, value) => {
      if (key !== "interruptCounter") return Reflect.set(shared, key, value);
      for (last++; taken.length <= last;) {
        if (mayTake(++shared.interruptCounter)) taken.push(shared.interruptCounter);
      }
      return true;
    },
  });
  return { ...config, configurable: { ...config.configurable, __pregel_scratchpad: scratchpad } };
}
