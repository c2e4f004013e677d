// The conformance suite's interpreter. Arguments: worker or client, the control URL, the target.

import * as q from "quorate";

declare const process: { argv: string[] }; // the package's types must not need @types/node
const [role, control, target] = process.argv.slice(2);

interface Order { item: string }
interface Submission extends Order { kind: keyof typeof tasks; key?: string; lease?: number; attempt_timeout?: number }

const errors: Record<string, Error> = {
  error: new TypeError("broken"),
  permanent: new q.PermanentError("broken"),
  not_done: new q.NotDoneError("broken"),
  release: new q.ReleaseError("broken"),
};

async function ask(run: string, value: unknown): Promise<{ op: string; arg: string }> {
  return (await fetch(`${control}/${run}`, { method: "POST", body: JSON.stringify(value ?? null) })).json();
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
        if (!t.signal.aborted) await new Promise((resolve) => t.signal.addEventListener("abort", resolve));
        value = t.signal.reason.message;
        break;
      case "hang": return new Promise(() => {});
      case "throw": throw errors[arg];
      default: return { return: arg, unencodable: NaN, happened: { happened: true, result: arg }, absent: false }[op];
    }
  }
}

function handler<Out>(kind: string): q.Handler<Order, Out> {
  return (t, order) => {
    if (typeof order.item !== "string") throw new q.PermanentError("invalid input"); // TypeScript has no types at run time
    const hello = { kind, id: t.id, key: t.key, agent: t.agentId, item: order.item, checkpoint: t.checkpoint, handoff: t.handoff?.context.task_description };
    return interpret(t, crypto.randomUUID(), hello) as Promise<Out>;
  };
}

async function request(op: string, arg: string): Promise<unknown> {
  try {
    if (op === "peek") return await app.handle(arg).result({ timeout: 200 });
    if (op !== "submit") return await app.handle(arg)[op as "result" | "cancel" | "logs"]();
    const s = arg as unknown as Submission;
    const options = { key: s.key, lease: s.lease && s.lease * 1000, attemptTimeout: s.attempt_timeout && s.attempt_timeout * 1000 };
    return (await tasks[s.kind].submit({ item: s.item }, options)).id;
  } catch (e) {
    if (e instanceof q.QuorateError) return `error ${e.code}`;
    if (e instanceof q.TaskFailedError) return `error ${e.state}`;
    if (e instanceof q.WaitTimeoutError) return e instanceof q.OutcomeUnknownError ? "error unknown" : "error timeout";
    throw e;
  }
}

const app = new q.App();
const tasks = {
  task: app.task(`job:${target}`, handler<string>("task"), { retryDelay: 10 }),
  effect: app.effect(`pay:${target}`, handler<string>("effect"), { verify: handler<q.Verdict<string>>("verify"), retryDelay: 10 }),
  unverified: app.effect(`wire:${target}`, handler<string>("effect"), { approvers: 1 }),
};

/** Never called: the compiler checks it. */
export async function typeChecks(): Promise<string> {
  await app.task("no:input", () => 1).submit();
  // @ts-expect-error the input has the wrong type
  await tasks.task.submit({ item: 1 });
  // @ts-expect-error the input is required
  await tasks.task.submit();
  return (await tasks.effect.submit({ item: "" })).result();
}

if (role === "worker") {
  await app.run({ slots: 2, drain: 50 });
} else {
  for (let value: unknown = { kind: "client" }; ;) {
    const { op, arg } = await ask("client", value);
    value = await request(op, arg);
  }
}
