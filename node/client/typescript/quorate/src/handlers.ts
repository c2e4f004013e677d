// Adapts the functions of tasks, effects and verifiers to the worker.

import { type Attempt, current } from "./attempt.js";
import { contextOf } from "./context.js";
import { NotDoneError, PermanentError, ReleaseError } from "./errors.js";
import { typeName } from "./options.js";
import { failure, type Settlement, success } from "./outcome.js";
import type { Handler } from "./types.js";

/** Performs an attempt. It never throws. */
export type Performer = (attempt: Attempt) => Promise<Settlement>;

function requireFunction(handler: unknown): void {
  if (typeof handler !== "function") throw new TypeError(`a handler must be a function, not ${typeName(handler)}`);
  if (typeName(handler).endsWith("GeneratorFunction")) throw new TypeError("the handler is a generator, so calling it runs nothing; use return instead of yield");
}

export function taskPerformer<In>(handler: Handler<In, unknown>): Performer {
  requireFunction(handler);
  return async (attempt) => {
    try {
      const reason = attempt.reason();
      if (reason) throw new ReleaseError(`the handler was not started: ${reason}`, { notDone: true });
      return success(attempt, await current.run(attempt, handler, contextOf(attempt), attempt.lease.input as In));
    } catch (e) {
      return failure(attempt, e);
    }
  };
}

export function effectPerformer<In>(handler: Handler<In, unknown>, verifyAfterSeconds: number): Performer {
  const perform = taskPerformer(handler);
  return async (attempt) => {
    if (!attempt.isEffect) return failure(attempt, new NotDoneError("this capability is an effect; submit it with the guarantee exactly_once", { retry: false }));
    const s = await perform(attempt);
    if (verifyAfterSeconds === 0 || s.verdict === "complete" || s.not_done) return s;
    return { ...s, verdict: "unknown", retry_after_seconds: Math.max(verifyAfterSeconds, s.retry_after_seconds ?? 0) }; // a release would be verified at once
  };
}

/** The verifier receives the effect's input and key. */
export function verifyPerformer<In>(verify: Handler<In, unknown>): Performer {
  requireFunction(verify);
  const perform = taskPerformer<In>(async (t, input) => {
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
        : await attempt.cluster.call<{ input?: unknown }>("GET", `/v1/tasks/${effect.verify}`, { signal: attempt.stopping.signal });
      Object.assign(attempt.lease, { input: complete.input, idempotency_key: effect.idempotency_key });
    } catch (e) {
      return failure(attempt, e);
    }
    return perform(attempt);
  };
}
