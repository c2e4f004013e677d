// Adapts the functions of tasks, effects and verifiers to the worker.

import { current } from "../core/current.js";
import { decode } from "../core/decode.js";
import { describe } from "../core/error-text.js";
import { NotDoneError, PermanentError, ReleaseError } from "../core/errors.js";
import { typeName } from "../core/options.js";
import type { Validator } from "../core/step-types.js";
import { settles } from "../core/timers.js";
import type { EffectFunction, Handler, Task } from "../core/types.js";
import { watchAiErrors } from "../introspection/ai-telemetry.js";
import { stopEarlierProcesses, trackProcesses, warnOfLeftProcess } from "../introspection/child-processes.js";
import { observeRaces } from "../introspection/races.js";
import { readsArguments } from "../introspection/source-text.js";
import { abandonedWait, deferral } from "../proxy/deferral.js";
import { adapterHooks } from "../steps/adapter-hooks.js";
import { Frame } from "../steps/frame.js";
import { familyOf } from "../steps/history.js";
import type { Journal } from "../steps/journal.js";
import { Hooks } from "../steps/middleware.js";
import { warnOfUnmatchedUndos } from "../steps/operations.js";
import type { Attempt } from "../tasks/attempt.js";
import { failure, type Settlement, success } from "../tasks/outcome.js";
import { cleanUp } from "./cleanup.js";
import { contextOf } from "./context.js";
import { decideRevision } from "./revision.js";

/** Performs an attempt. It never throws. */
export type Performer = (attempt: Attempt) => Promise<Settlement>;

export function performerFor<P>(performers: ReadonlyMap<string, P>, { action, target }: { action: string; target: string }): P | undefined {
  return performers.get(`${action}:${target}`) ?? performers.get(`${action}:*`) ?? performers.get(`*:${target}`) ?? performers.get("*:*");
}

function requireFunction(handler: unknown): void {
  if (typeof handler !== "function") throw new TypeError(`a handler must be a function, not ${typeName(handler)}`);
  if (typeName(handler).endsWith("GeneratorFunction")) throw new TypeError("the handler is a generator, so calling it runs nothing; use return instead of yield");
}

export function taskPerformer<In>(handler: Handler<In, unknown>, parse?: Validator<unknown>, outageWaitMs?: number, revision = 0): Performer {
  requireFunction(handler);
  observeRaces();
  const perform: Performer = async (attempt) => {
    trackProcesses();
    watchAiErrors();
    const settlement = await performHandler(attempt, handler, parse);
    attempt.isCleanedUp = true;
    if (attempt.cleanups) await cleanUp(attempt);
    else if (settlement.verdict === "suspend") attempt.ended.addEventListener("abort", () => warnOfLeftProcess(attempt)); // after t.abortSignal
    stopEarlierProcesses(attempt);
    return settlement;
  };
  return (attempt) => {
    attempt.outageWaitMs = outageWaitMs;
    attempt.declaredRevision = revision;
    const middleware = attempt.extensions?.middleware;
    if (!middleware?.length) return perform(attempt);
    attempt.hooks = new Hooks(attempt, middleware);
    return attempt.hooks.aroundAttempt(() => perform(attempt));
  };
}

async function performHandler<In>(attempt: Attempt, handler: Handler<In, unknown>, parse?: Validator<unknown>): Promise<Settlement> {
  let input: unknown;
  try {
    const stateless = attempt.lease.kept_steps?.key && (attempt.lease.input ?? null) === null; // so that a parameter's default applies
    input = stateless ? undefined : await decode(attempt.lease, "input", attempt.cluster.strict, parse);
  } catch (e) {
    const settlement = failure(attempt, new NotDoneError(`invalid_value: invalid input: ${describe(e)}`, { retry: false }));
    return attempt.protocol2 && settlement.verdict === "fail" ? { ...settlement, unreadable: true } : settlement;
  }
  const settlement = await new Promise<Settlement>((resolve) => {
    attempt.suspend = resolve;
    void runHandler(attempt, handler, input as In).then(resolve);
  });
  const { journal } = attempt;
  if (!journal || settlement.unreadable) return settlement;
  if (settlement.verdict === "complete") warnOfUnmatchedUndos(journal);
  else if (attempt.isEffect) await journal.waits.abandoned; // a report would tell the cluster that the effect can no longer happen
  else if (settlement.verdict === "fail") await awaitAbandoned(journal);
  warnOfFinalOutage(journal, settlement);
  const known = journal.fatal;
  await journal.report(settlement);
  return journal.fatal === known || attempt.isEffect ? settlement : failure(attempt, journal.fatal);
}

function warnOfFinalOutage({ attempt: { cluster, lease, outageWaitMs }, failures }: Journal, settlement: Settlement): void {
  const step = failures.finalOutage(settlement);
  if (!step || outageWaitMs) return;
  cluster.warnOnce(`outage ${lease.action}:${lease.target} ${familyOf(step)}`,
    `step "${step}" of task ${lease.task_id} has failed in an outage, and the handler has gone on, so the failure is final; ` +
    'to wait for the service first, set outageWait: "10m" on the app');
}

/** A failure may start the undo tasks, which must not overtake a function that has timed out. Waits for at most one lease. */
async function awaitAbandoned({ attempt, history, waits }: Journal): Promise<void> {
  if (!waits.abandoned || !history.hasUndo || attempt.cluster.inMemory) return;
  await settles(waits.abandoned, attempt.lease.lease_seconds * 1000, attempt.held);
}

async function runHandler<In>(attempt: Attempt, handler: Handler<In, unknown>, input: In): Promise<Settlement> {
  const root = new Frame(attempt);
  let settle: () => Settlement;
  let threw = false;
  try {
    if (attempt.isInDoubt()) await attempt.confirmAfterSuspend();
    const reason = attempt.obstacle();
    if (reason) throw new ReleaseError(`the handler was not started: ${reason}`, { notDone: true });
    if (attempt.lease.kept_steps) await root.journal.load();
    if (attempt.declaredRevision || attempt.revision) await decideRevision(attempt);
    attempt.context = contextOf(root);
    attempt.handler = handler;
    adapterHooks.beforeHandler?.(handler);
    const result = await current.run(root, handler, attempt.context, input);
    root.checkResult?.(result);
    if (result instanceof Error) noteUncaught(attempt, result); // `return` in place of `throw`
    settle = () => success(attempt, result);
  } catch (thrown) {
    const e = abandonedWait(root, thrown) ?? thrown;
    root.addCause?.(e);
    const deferred = noteUncaught(attempt, e) ?? deferral(attempt, e);
    if (deferred) return root.journal.waits.park(root, deferred);
    threw = true;
    settle = () => failure(attempt, e);
  }
  const { journal } = attempt;
  if (!journal) return settle();
  journal.waits.close();
  // Running functions finish first, so that the next attempt does not repeat them and no undo task overtakes them.
  const drains = journal.failures.uncaught || (threw && journal.history.hasUndo);
  if (drains && !attempt.reason()) return journal.waits.park(root, settle());
  await journal.settled();
  if (journal.waits.ending) return journal.waits.park(root, journal.waits.ending);
  return journal.fatal ? failure(attempt, journal.fatal) : settle();
}

/** Records the failed steps that have ended the handler. Returns the release of the task if a rate limit has failed them. */
function noteUncaught({ journal, protocol3, isEffect }: Attempt, thrown: unknown): Settlement | undefined {
  if (!journal || !protocol3 || isEffect) return undefined;
  journal.failures.uncaught = journal.failures.causeOf(thrown);
  return journal.failures.uncaught?.deferral;
}

/** A function with exactly one parameter takes only the input, so that existing code can be an effect or a verifier. */
function withContext(handler: EffectFunction<unknown, unknown>): Handler<unknown, unknown> {
  requireFunction(handler);
  if (handler.length === 1) return (_, input) => (handler as (input: unknown) => unknown)(input);
  if (handler.length === 0 && readsArguments(handler)) {
    throw new TypeError("the function declares no parameters but reads its arguments, so it is unclear whether it takes the context; pass (input) => … or (t, input) => …");
  }
  return handler as Handler<unknown, unknown>;
}

/** The context of a rollback or undo task. It has the original task's input unless that is large. */
interface RollbackContext {
  rollback?: string;
  step?: string;
  input?: unknown;
}

function isRollback({ lease }: Attempt): boolean {
  const original = (lease.context as RollbackContext | null | undefined)?.rollback;
  return original !== undefined && original === lease.parent_task_id;
}

/** A rollback task may run more than once, so it calls its effect as a child, which has the guarantee and the verifier.
 * The effect gets the task's own input, or else that of the original task. */
export function rollbackPerformer(declare: (capability: string, context: unknown) => Task<unknown, unknown>): Performer {
  return async (attempt) => {
    const { lease, cluster } = attempt;
    const context = lease.context as RollbackContext;
    try {
      if (lease.input === undefined && context.step === undefined) {
        const original = "input" in context ? context : await cluster.call<{ input?: unknown }>("GET", `/v1/tasks/${context.rollback}`, { signal: attempt.stopping });
        Object.assign(lease, { input: await decode(original, "input", cluster.strict) });
      }
    } catch (e) {
      return failure(attempt, e);
    }
    return taskPerformer(async (t, input) => await t.call("effect", declare(`${lease.action}:${lease.target}`, context), input, { key: `${t.key}-effect` }))(attempt);
  };
}

export function effectPerformer(
  handler: EffectFunction<unknown, unknown>, rollback: Performer, verifyAfterSeconds: number, parse?: Validator<unknown>, outageWaitMs = 0,
): Performer {
  const perform = taskPerformer(withContext(handler), parse, outageWaitMs);
  return async (attempt) => {
    if (!attempt.isEffect && isRollback(attempt)) return rollback(attempt);
    if (!attempt.isEffect) return failure(attempt, new NotDoneError("this capability is an effect; submit it with the guarantee exactly_once", { retry: false }));
    const s = await perform(attempt);
    if (verifyAfterSeconds === 0 || s.verdict === "complete" || s.not_done) return s;
    return { ...s, verdict: "unknown", retry_after_seconds: Math.max(verifyAfterSeconds, s.retry_after_seconds ?? 0) }; // a release would be verified at once
  };
}

/** The verifier receives the effect's input and key. */
export function verifyPerformer(verifier: EffectFunction<unknown, unknown>, parse?: Validator<unknown>, outageWaitMs = 0): Performer {
  const verify = withContext(verifier);
  const perform = taskPerformer(async (t, input) => {
    const found = await verify(t, input);
    const { happened, result } = (typeof found === "boolean" ? { happened: found } : (found ?? {})) as { happened?: unknown; result?: unknown };
    if (typeof happened === "boolean" || happened === "partial") return { happened, result };
    throw new PermanentError(`a verifier returns a boolean or { happened, result }, not ${typeName(found)}`);
  }, undefined, outageWaitMs);
  return async (attempt) => {
    try {
      const effect = attempt.lease.context as { verify?: string; idempotency_key?: string; input?: unknown } | undefined;
      if (!effect?.verify) throw new PermanentError("only the cluster submits verify tasks");
      const complete = "input" in effect // the context omits a large input
        ? effect
        : await attempt.cluster.call<{ input?: unknown }>("GET", `/v1/tasks/${effect.verify}`, { signal: attempt.stopping });
      Object.assign(attempt.lease, { input: await decode(complete, "input", attempt.cluster.strict, parse), idempotency_key: effect.idempotency_key });
    } catch (e) {
      return failure(attempt, e);
    }
    return perform(attempt);
  };
}
