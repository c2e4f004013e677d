// Adapts the functions of tasks, effects and verifiers to the worker.

import type { Attempt } from "./attempt.js";
import { contextOf } from "./context.js";
import { NotDoneError, PermanentError, ReleaseError } from "./errors.js";
import { current, Frame } from "./frame.js";
import { typeName } from "./options.js";
import { failure, type Settlement, success } from "./outcome.js";
import type { EffectFunction, Handler } from "./types.js";

/** Performs an attempt. It never throws. */
export type Performer = (attempt: Attempt) => Promise<Settlement>;

function requireFunction(handler: unknown): void {
  if (typeof handler !== "function") throw new TypeError(`a handler must be a function, not ${typeName(handler)}`);
  if (typeName(handler).endsWith("GeneratorFunction")) throw new TypeError("the handler is a generator, so calling it runs nothing; use return instead of yield");
}

export function taskPerformer<In>(handler: Handler<In, unknown>): Performer {
  requireFunction(handler);
  return (attempt) => new Promise((resolve) => {
    attempt.suspend = resolve;
    void runHandler(attempt, handler).then(resolve);
  });
}

async function runHandler<In>(attempt: Attempt, handler: Handler<In, unknown>): Promise<Settlement> {
  let settle: () => Settlement;
  try {
    const reason = attempt.reason();
    if (reason) throw new ReleaseError(`the handler was not started: ${reason}`, { notDone: true });
    const root = new Frame(attempt);
    attempt.context = contextOf(root);
    const result = await current.run(root, handler, attempt.context, attempt.lease.input as In);
    settle = () => success(attempt, result);
  } catch (e) {
    settle = () => failure(attempt, e);
  }
  const { journal } = attempt;
  if (!journal) return settle();
  journal.waits.close();
  await journal.settled();
  return journal.fatal ? failure(attempt, journal.fatal) : settle();
}

/** A function with exactly one parameter takes only the input, so that existing code can be an effect or a verifier. */
function withContext(handler: EffectFunction<unknown, unknown>): Handler<unknown, unknown> {
  requireFunction(handler);
  if (handler.length === 1) return (_, input) => (handler as (input: unknown) => unknown)(input);
  if (handler.length === 0 && /^[^(]*\(\s*\.\.\.|^(?![^{]*=>)[^]*\barguments\b/.test(String(handler))) {
    throw new TypeError("the function declares no parameters but reads its arguments, so it is unclear whether it takes the context; pass (input) => … or (t, input) => …");
  }
  return handler as Handler<unknown, unknown>;
}

export function effectPerformer(handler: EffectFunction<unknown, unknown>, verifyAfterSeconds: number): Performer {
  const perform = taskPerformer(withContext(handler));
  return async (attempt) => {
    if (!attempt.isEffect) return failure(attempt, new NotDoneError("this capability is an effect; submit it with the guarantee exactly_once", { retry: false }));
    const s = await perform(attempt);
    if (verifyAfterSeconds === 0 || s.verdict === "complete" || s.not_done) return s;
    return { ...s, verdict: "unknown", retry_after_seconds: Math.max(verifyAfterSeconds, s.retry_after_seconds ?? 0) }; // a release would be verified at once
  };
}

/** The verifier receives the effect's input and key. */
export function verifyPerformer(verifier: EffectFunction<unknown, unknown>): Performer {
  const verify = withContext(verifier);
  const perform = taskPerformer(async (t, input) => {
    const found = await verify(t, input);
    const { happened, result } = (typeof found === "boolean" ? { happened: found } : (found ?? {})) as { happened?: unknown; result?: unknown };
    if (typeof happened === "boolean" || happened === "partial") return { happened, result };
    throw new PermanentError(`a verifier returns a boolean or { happened, result }, not ${typeName(found)}`);
  });
  return async (attempt) => {
    try {
      const effect = attempt.lease.context as { verify?: string; idempotency_key?: string; input?: unknown } | undefined;
      if (!effect?.verify) throw new PermanentError("only the cluster submits verify tasks");
      const complete = "input" in effect // the context omits a large input
        ? effect
        : await attempt.cluster.call<{ input?: unknown }>("GET", `/v1/tasks/${effect.verify}`, { signal: attempt.stopping });
      Object.assign(attempt.lease, { input: complete.input, idempotency_key: effect.idempotency_key });
    } catch (e) {
      return failure(attempt, e);
    }
    return perform(attempt);
  };
}
