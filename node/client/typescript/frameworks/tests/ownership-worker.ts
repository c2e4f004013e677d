// A worker without toolState, whose tools change data that the process can reach too. Each task has a handler of its own,
// with its own surroundings, because only a handler's first run shows whether they were read before it started.

import { App, type Context } from "quorate";
import { type Adapter, adapters } from "./stateful.ts";

type Handler = (t: Context) => Promise<string[]>;

/** Adds an item through a captured variable, and one through the context. Returns the list as a replay finds it. */
async function fill(t: Context, adapter: Adapter, list: string[]): Promise<string[]> {
  const tools = {
    captured: () => list.push("tea"),
    context: (_: object, { context }: { context: { list: string[] } }) => context.list.push("milk"),
  };
  await adapter(t, { tools, context: { list } })(["captured"], ["context"]);
  await t.ask("confirm", "Go on?");
  return list;
}

const handlers: Record<string, (adapter: Adapter) => Handler> = {
  registered(adapter) {
    const carts = new Map<string, string[]>();
    return (t) => {
      const cart: string[] = [];
      carts.set(t.key, cart);
      return fill(t, adapter, cart);
    };
  },
  helper(adapter) {
    const carts = new Map<string, string[]>();
    const register = (registry: typeof carts, key: string, cart: string[]): unknown => registry.set(key, cart);
    return (t) => {
      const cart: string[] = [];
      register(carts, t.key, cart);
      return fill(t, adapter, cart);
    };
  },
  assigned(adapter) {
    let current: string[] = [];
    return (t) => {
      const cart: string[] = [];
      current = cart;
      return fill(t, adapter, cart).then(() => current);
    };
  },
  aliased(adapter) {
    const services = { cache: [] as string[] };
    return (t) => {
      const { cache } = services;
      return fill(t, adapter, cache);
    };
  },
  method(adapter) {
    const services = {
      cache: [] as string[],
      open(): string[] {
        return this.cache;
      },
    };
    return (t) => fill(t, adapter, services.open());
  },
};

const app = new App({ strict: true });

for (const [name, adapter] of adapters.filter(([each]) => each !== "langgraph")) {
  for (const [pattern, handlerOf] of Object.entries(handlers)) {
    for (const place of ["same", "another"]) app.task(`${name}-${pattern}-${place}:${process.env.TARGET}`, handlerOf(adapter));
  }
}

await app.run();
