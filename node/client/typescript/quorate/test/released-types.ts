// Programs that were written for a release must still compile. lint.sh type-checks this file.

import type { App, Context, Handle, Task } from "quorate";

declare const app: App;
declare const t: Context;
declare const handle: Handle<number>;

export const handWritten: Task<string, number> = { capability: "a:b", submit: async () => handle, handle: () => handle };

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends (<T>() => T extends B ? 1 : 2) ? true : false;
type Inferred<T> = T extends Task<infer In, infer Out> ? [In, Out] : never;
type IsInferred<In> = Same<Inferred<ReturnType<typeof app.remote<In, number>>>, [In, number]>;

export const required: IsInferred<string> = true;
export const optional: IsInferred<string | undefined> = true;
export const none: IsInferred<void> = true;
export const anything: IsInferred<unknown> = true;
export const union: IsInferred<{ a: 1 } | { b: 2 } | null> = true;

export function generic<In, Out>(): Task<In, Out> {
  return app.remote<In, Out>("a:b");
}

const task = app.task("a:b", (_, input: { id: string }) => input.id.length);
export const registry: Task<unknown, unknown>[] = [task, handWritten, app.task("c:d", () => 1)];
export const handles: Handle<number>[] = ["id"].map(task.handle);
export const result: number = await t.call("required", task, { id: "a" });
await t.call("optional", app.remote<string | undefined>("a:b"));
await t.call("none", app.task("a:b", () => 1));
// @ts-expect-error the input is required
await t.call("missing", task);
// @ts-expect-error the input lacks a field
await t.call("incomplete", task, {});
// @ts-expect-error an item lacks a field
await t.map("incomplete", task, [{}]);
