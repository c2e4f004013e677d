// The conformance suite's interpreter. Arguments: worker or client, the control URL, the target.

import * as q from "quorate";
import { runTask } from "quorate/testing";

declare const process: { argv: string[]; env: Record<string, string | undefined> }; // the package's types must not need @types/node
const [role, control, target] = process.argv.slice(2);

interface Order { item: string }
interface Submission extends Order { kind: keyof typeof tasks; key?: string; customer?: string; lease?: number; attempt_timeout?: number }
interface Operation {
  do: string; name: string; item: string; items: string[]; of: Operation[]; else: Operation[]; kind?: keyof typeof tasks;
  key?: string; to?: string; schema?: object; seconds?: number; retries?: number; detached?: boolean; catch?: boolean; raise?: boolean;
  outageWait?: q.Duration;
}

const outageWait = "1h";

const errors: Record<string, Error> = {
  error: new TypeError("broken"),
  permanent: new q.PermanentError("broken"),
  not_done: new q.NotDoneError("broken"),
  release: new q.ReleaseError("broken"),
};

async function ask(run: string, value: unknown): Promise<{ op: string; arg: string }> {
  return (await fetch(`${control}/${run}`, { method: "POST", body: JSON.stringify(value ?? null) })).json();
}

/** Throws the error of a real request. */
async function fetchOk(url: string): Promise<void> {
  const response = await fetch(url);
  await response.arrayBuffer();
  if (!response.ok) throw new Error("the request has failed", { cause: response });
}

async function interpret(t: q.Context, run: string, value: unknown): Promise<unknown> {
  for (;;) {
    const { op, arg } = await ask(run, value);
    switch (op) {
      case "log": value = t.log(arg); break;
      case "save": value = await t.save(arg); break;
      case "reserve": value = await t.reserve(arg, (reservation) => interpret(t, run, reservation.epoch)); break;
      case "hand_off": value = await t.handOff({ task_description: arg }); break;
      case "child": value = await (await tasks.task.submit({ item: arg })).result(); break;
      case "await_stop":
        await ask(run, "!blocking");
        if (!t.abortSignal.aborted) await new Promise((resolve) => t.abortSignal.addEventListener("abort", resolve));
        value = t.abortSignal.reason.message;
        break;
      case "fetch": return fetchOk(arg);
      case "fetch_in_effect": return fetchOk(arg).catch((cause) => Promise.reject(new q.NotDoneError("the shop is unavailable", { cause })));
      case "hang":
        await ask(run, "!blocking");
        return new Promise(() => {});
      case "throw": throw errors[arg];
      default: return { return: arg, unencodable: NaN, happened: { happened: true, result: arg }, absent: false }[op];
    }
  }
}

function hello(kind: string, t: q.Context, order: Order): object {
  if (typeof order.item !== "string") throw new q.PermanentError("invalid input"); // TypeScript has no types at run time
  const { id, key, epoch, context, checkpoint } = t;
  return { kind, id, key, epoch, context, checkpoint, customer: t.customer, agent: t.agentId, item: order.item, handoff: t.handoff?.context.task_description };
}

function handler<Out>(kind: string): q.Handler<Order, Out> {
  return (t, order) => interpret(t, crypto.randomUUID(), hello(kind, t, order)) as Promise<Out>;
}

async function* chunks(t: q.Context, item: string): AsyncGenerator<string> {
  const run = crypto.randomUUID();
  for (let value: unknown = hello("chunks", t, { item }); ; value = null) {
    const { op, arg } = await ask(run, value);
    if (op === "throw") throw errors[arg];
    if (op !== "emit") return;
    yield arg;
  }
}

function wait(t: q.Context, o: Operation): q.Wait<unknown> {
  const timeout = o.seconds === undefined ? undefined : o.seconds * 1000;
  switch (o.do) {
    case "call": return t.call(o.name, tasks[o.kind ?? "task"], { item: o.item }, { key: o.key, detached: o.detached, outageWait: o.outageWait });
    case "sleep": return t.sleep(o.name, timeout ?? 0);
    case "signal": return t.signal(o.name, { timeout });
    case "ask": return t.ask(o.name, o.item, { to: o.to, schema: o.schema, timeout });
    default: throw new q.PermanentError(`unknown operation ${o.do}`);
  }
}

function outcome(value: unknown): unknown {
  return value instanceof q.StepError ? { code: value.code, error: value.message } : value;
}

async function evaluate(t: q.Context, o: Operation): Promise<unknown> {
  const fn = (item: string): unknown => handler("step")(t, { item });
  try {
    switch (o.do) {
      case "step": return await t.step(o.name, () => fn(o.item), { retries: o.retries, identity: o.item, outageWait: o.outageWait });
      case "nest": return await t.step(o.name, () => inOrder(t, o.of), { identity: o.of, outageWait: o.outageWait });
      case "body": return await handler("body")(t, { item: o.item });
      case "map": return await fanOut(t, o, fn);
      case "try": return await tryElse(t, o);
      case "revised": return await inOrder(t, t.revision >= 1 ? o.of ?? [] : []).then(() => t.revision);
      case "finally": return await tryFinally(t, o);
      case "patiently": return await inOrder(t, o.of.map((each) => ({ ...each, outageWait })));
      case "publish": return await t.publish({ [o.name]: o.item }).then(() => null);
      case "submit": return await tasks.task.submit({ item: o.item }).then(() => null);
      case "undo": return await t.undo(o.name, tasks[o.kind ?? "task"], { item: o.item }).then(() => null);
      case "callback": return await t.callback(o.name, (url) => (o.kind ? inOrder(t, [...o.of ?? [], { ...o, do: "call", name: "job", item: url }, ...o.else ?? []]) : fn(url)));
      case "all": return await Promise.all(o.of.map((each) => evaluate(t, each)));
      case "stream": return await t.stream(o.name, () => chunks(t, o.item));
      case "continue": return await t.continueWith({ item: o.item });
      case "race": {
        const arrivals: unknown[] = [];
        await Promise.all(o.of.map(async (each) => arrivals.push(await evaluate(t, each))));
        return arrivals;
      }
      case "first": {
        const { winner, value } = await t.first(o.name, Object.fromEntries(o.of.map((each) => [each.name, wait(t, each)])));
        return [winner, value];
      }
      case "file": {
        const { name, size, sha256 } = await t.file(o.name, chunks(t, o.item));
        return [name, size, sha256];
      }
      default: return await wait(t, o);
    }
  } catch (e) {
    if (o.catch && e instanceof q.StepError) return outcome(e);
    throw e;
  }
}

async function fanOut(t: q.Context, o: Operation, fn: (item: string) => unknown): Promise<unknown[]> {
  const key = o.key ? (order: Order): string => o.key + order.item : undefined;
  const options = { outageWait: o.outageWait };
  const results = await (o.kind ? t.map(o.name, tasks[o.kind], o.items.map((item) => ({ item })), { key, ...options }) : t.map(o.name, fn, o.items, options));
  const failure = results.find((result) => result instanceof q.StepError);
  if (failure && o.raise) throw failure;
  return results.map(outcome);
}

async function tryElse(t: q.Context, o: Operation): Promise<unknown[]> {
  try {
    return await inOrder(t, o.of);
  } catch (e) {
    if (!(e instanceof q.StepError)) throw e;
    const outcomes = await inOrder(t, o.else);
    if (o.raise) throw e;
    return outcomes;
  }
}

async function tryFinally(t: q.Context, o: Operation): Promise<unknown[]> {
  try {
    return await inOrder(t, o.of);
  } finally {
    await inOrder(t, o.else);
  }
}

async function inOrder(t: q.Context, program: Operation[]): Promise<unknown[]> {
  const outcomes = [];
  for (const o of program) outcomes.push(await evaluate(t, o));
  return outcomes;
}

async function flow(t: q.Context, order: Order): Promise<unknown> {
  return inOrder(t, (await ask(crypto.randomUUID(), hello("flow", t, order))).arg as unknown as Operation[]);
}

async function follow(id: string): Promise<string> {
  for await (const event of app.handle(id).stream()) {
    if (event.type === "text") await ask("client", `text ${event.step} ${event.text}`);
    if (event.type === "reset") await ask("client", `reset ${event.step}`);
  }
  return "end";
}

async function inRunner({ item, ...supplied }: Order): Promise<object> {
  const run = await runTask(app, tasks.flow, { item }, supplied);
  return { state: run.state, result: run.state === "completed" ? run.result() : null, steps: run.steps.map((s) => `${s.name}:${s.kind}:${s.state}`) };
}

interface Filter { customer: string; no_parent?: true }

async function select(op: string, { customer, no_parent: noParent }: Filter): Promise<string> {
  const filter = noParent ? { customer, noParent } : { customer };
  try {
    if (op === "cancel_all") return String((await app.bulk("cancel", filter)).done);
    const ids: string[] = [];
    for await (const task of app.tasks(filter)) ids.push(task.task_id);
    return ids.sort().join(" ");
  } catch (e) {
    if (e instanceof TypeError) return "error refused";
    throw e;
  }
}

async function request(op: string, arg: string): Promise<unknown> {
  try {
    if (op === "test") return await inRunner(arg as unknown as Order);
    if (op === "list" || op === "cancel_all") return await select(op, arg as unknown as Filter);
    if (op === "peek") return await app.handle(arg).result({ timeout: 200 });
    const { id, name, value, key } = arg as unknown as { id: string; name: string; value: unknown; key?: string };
    if (op === "signal") return await app.handle(id).signal(name, value, { key }).then(() => "sent");
    if (op === "answer") return await app.handle(id).answer(name, value).then(() => "sent");
    if (op === "file") return new TextDecoder().decode(await app.handle(id).file(name));
    if (op === "steps") return (await app.handle(arg).steps()).map((step) => `${step.name}:${step.kind}:${step.state}`).join(" ");
    if (op === "ticket") return await app.handle(id).ticket({ scope: name as "progress", origin: "https://app.example.com" }).then((ticket) => ticket.url, (e) => `error ${e}`);
    if (op === "stream") return await follow(arg);
    if (op !== "submit") return await app.handle(arg)[op as "result" | "cancel" | "logs"]();
    const s = arg as unknown as Submission;
    const options = { key: s.key, customer: s.customer, lease: s.lease && s.lease * 1000, attemptTimeout: s.attempt_timeout && s.attempt_timeout * 1000 };
    return (await tasks[s.kind].submit({ item: s.item }, options)).id;
  } catch (e) {
    if (e instanceof q.QuorateError) return process.env.SHOW_RETRY ? `error ${e.code} ${e.retry}` : `error ${e.code}`;
    if (e instanceof q.TaskFailedError) return `error ${e.state}`;
    if (e instanceof q.WaitTimeoutError) return e instanceof q.OutcomeUnknownError ? "error unknown" : "error timeout";
    throw e;
  }
}

const app = new q.App();
const { LIMIT, CRON, ZONE, VERSION, SLOTS = "2", DRAIN = "0.05", FLOW_LEASE = "60", DEFAULT_RETRIES } = process.env;
const quickly = DEFAULT_RETRIES ? {} : { retryDelay: 10 };
const tasks: Record<"task" | "effect" | "unverified" | "flow" | "flow_effect" | "limited" | "patient_flow", q.Task<Order, unknown>> = {
  task: app.task(`job:${target}`, handler<string>("task"), quickly),
  effect: app.effect(`pay:${target}`, handler<string>("effect"), { verify: handler<q.Verdict<string>>("verify"), ...quickly }),
  unverified: app.effect(`wire:${target}`, handler<string>("effect"), { approvers: 1 }),
  flow: app.task(`flow:${target}`, flow, { ...quickly, lease: Number(FLOW_LEASE) * 1000, revision: Number(process.env.REVISION ?? 0) }),
  flow_effect: app.effect(`pay:${target}.flow`, flow),
  patient_flow: DEFAULT_RETRIES ? app.task(`patient:${target}`, flow, { outageWait }) : app.remote(`patient:${target}`),
  limited: LIMIT ? app.task(`limited:${target}`, handler<string>("task"), { limit: { key: "item", each: 1, rate: LIMIT } }) : app.remote(`limited:${target}`),
};
if (CRON) app.task(`tick:${target}`, () => "tick", { cron: CRON, zone: ZONE || undefined });

/** Never called: the compiler checks it. */
export async function typeChecks(t: q.Context): Promise<string> {
  await app.task("no:input", () => 1).submit();
  // @ts-expect-error the input has the wrong type
  await tasks.task.submit({ item: 1 });
  // @ts-expect-error the input is required
  await tasks.task.submit();
  const plain = app.effect("plain:input", async (order: Order) => order.item, { verify: (order: Order) => ({ happened: true, result: order.item }) });
  const full = app.effect("with:context", (t, order: Order) => t.key + order.item, { verify: (t, order) => t.key === order.item });
  // @ts-expect-error a single parameter is the input
  app.effect("only:context", (t: q.Context) => t.key);
  // @ts-expect-error it would be called with the context as its order
  app.effect("optional:parameter", (order: Order, note?: string) => order.item + note);
  // @ts-expect-error the child's input has the wrong type
  await t.call("pay", plain, "order");
  const paid: (string | q.StepError)[] = await t.map("pay", full, [{ item: "" }], { key: (order) => order.item });
  const race = await t.first("race", { paid: t.call("pay", plain, { item: "" }), count: t.signal<number>("count") });
  if (race.winner === "count") return race.value.toFixed(paid.length);
  return (await plain.submit({ item: race.value })).result();
}

if (role === "worker" && DRAIN === "default") {
  await app.run();
} else if (role === "worker") {
  await app.run({ slots: Number(SLOTS), drain: Number(DRAIN) * 1000, version: VERSION });
} else {
  for (let value: unknown = { kind: "client" }; ;) {
    const { op, arg } = await ask("client", value);
    value = await request(op, arg);
  }
}
