// Tool calls as steps. calls.ts has the rules.

import { frameOf } from "../../core/current.js";
import { describe } from "../../core/error-text.js";
import { PermanentError, ReleaseError, StepError } from "../../core/errors.js";
import { SuspendedError } from "../../proxy/suspension.js";
import { awaitingTool } from "../../proxy/tool-waits.js";
import type { Frame } from "../../steps/frame.js";
import { pending } from "../../steps/parked.js";
import { digest, type Outcome, save } from "../../steps/saved-calls.js";
import type { ToolState } from "../../steps/tool-state/recorder.js";
import { pausedSuffix, stateOf, type ToolData } from "../../steps/tool-state/restore.js";
import { Backoff, type Tries } from "../../steps/tries.js";
import { failure } from "../../tasks/outcome.js";
import { adapterTries, type Failed, keepFailure, noteFailure, perform, type Policy, replayFailedTry } from "./calls.js";
import { matcherOf } from "./matching.js";

export interface ToolCall {
  id: string;
  input: unknown;
  tool: ToolData;
  /** The framework no longer waits for the call. */
  signal?: AbortSignal;
  /** The framework hands every error that the call throws to the model. */
  caught?: boolean;
  /** Returns the result into which the framework has turned the latest try's error, if it has. */
  substitute?(): { result: unknown } | undefined;
  /** Returns whether the error is the framework's way to pause a run, and so is no failure. */
  pauses?(error: unknown): boolean;
}

function toolStep(callId: string): string {
  return `tool/${/^[!-~]{1,64}$/.test(callId) ? callId : digest(String(callId))}`; // some providers put a long signature into the ID
}

/** A StepError, such as a declined payment or an unanswered question, is an outcome to which the model can react. */
export function endsRun(error: unknown): boolean {
  return error instanceof PermanentError && !(error instanceof StepError);
}

/** They are explicit, because the model would get an error that is left to the task's own backoff. */
const toolTries = ({ outageWaitMs }: Frame): Tries => ({ ...adapterTries, explicit: true, outageWaitMs });

function policyOf(frame: Frame, step: string, call: ToolCall, state: ToolState): Policy {
  const { attempt } = frame;
  return {
    tries: toolTries(frame),
    state,
    mayDefer: () => !call.substitute?.(),
    wait: async (error, backoff) => !call.signal?.aborted && !call.pauses?.(error) && backoff.waitOut(attempt.faultOf(error, step), describe(error)),
    needsReplay: () => state.changes.length > 0,
    outcomeOf(error): Outcome | undefined {
      if (error instanceof ReleaseError || call.pauses?.(error)) return undefined;
      const outcome = call.substitute?.() ?? (call.caught && !endsRun(error) ? { error } : undefined);
      if (outcome && !call.signal?.aborted) warnOfOutage(frame, step, call.tool.name, error);
      return outcome;
    },
  };
}

export function warnOfOutage({ attempt, journal, outageWaitMs }: Frame, step: string, tool: string, error: unknown, remedy?: string): void {
  const { cluster, lease } = attempt;
  const isOutage = journal.failures.causeOf(error)?.outage ?? attempt.faultOf(error, step)?.kind === "outage";
  if (!isOutage) return;
  remedy ??= outageWaitMs ? "to wait longer, raise outageWait" : 'to wait for the service first, set outageWait: "10m" on the app';
  cluster.warnOnce(`tool outage ${lease.action}:${lease.target} ${tool}`,
    `the tool "${tool}" of task ${lease.task_id} has failed in an outage, and the model gets the error as its result; ${remedy}`);
}

/** Runs a tool as the step `tool/ID`. */
export async function callTool(root: Frame, call: ToolCall, run: () => PromiseLike<unknown>): Promise<unknown> {
  const frame = frameOf(root);
  const { journal, attempt } = frame;
  const matcher = matcherOf(frame);
  const identity = [call.tool.name, call.input];
  const state = stateOf(frame, call.tool);
  let step = "";
  try {
    step = await matcher.claim({ name: toolStep(call.id), identity, request: identity, stage: identity });
    await (journal.get(step) ? undefined : state.takeTurn());
    await replayFailedTry(frame, step, 1, state);
    return await perform(frame, step, policyOf(frame, step, call, state), () => awaitingTool(() => state.record(run)));
  } catch (error) {
    if (error instanceof SuspendedError && journal.parked.isSuspension(error)) return await pending(); // the framework would hand it to the model
    const isAboutTask = journal.fatal || attempt.reason() || error instanceof ReleaseError;
    if (isAboutTask && (call.caught || call.substitute?.())) return await endAttempt(frame, error);
    const isOutcome = call.caught && journal.get(step);
    if (step && call.pauses?.(error)) await savePaused(frame, step, state);
    if (!step || isOutcome || call.pauses?.(error)) throw error;
    const failed: Failed = { step, error, tries: 1, changes: state.changes };
    noteFailure(frame, failed);
    if (endsRun(error) && !isAboutTask) keepFailure(frame, failed); // so that it is permanent even if the framework wraps it
    await failed.saving;
    throw error;
  } finally {
    state.endTurn();
    matcher.leave(step);
  }
}

/** The run's step ends with the pause, and the tool starts again in a later step. Its changes so far stay, as in the framework. */
async function savePaused(frame: Frame, step: string, { changes }: ToolState): Promise<void> {
  const name = step + pausedSuffix;
  if (changes.length > 0 && !frame.journal.get(name)) await save(frame, name, { result: null, changes }, matcherOf(frame).labelOf(step));
}

/** Keeps an error from the model. The promise stays pending, as it does in a suspension. */
export async function endAttempt({ journal, attempt }: Frame, error: unknown): Promise<never> {
  journal.waits.close();
  await journal.settled();
  attempt.suspend(failure(attempt, journal.fatal ?? (attempt.reason() ? attempt.stopping.reason : error)));
  return new Promise(() => {});
}

/** Lists an MCP server's tools, and waits out an outage. The list is not saved, because its tools hold the connection. */
export async function listTools<T>(root: Frame, list: () => Promise<T>): Promise<T> {
  const frame = frameOf(root);
  const { attempt, journal: { history, waits } } = frame;
  const family = `${frame.prefix}!mcp`;
  for (const { name } of history.inside(family)) frame.names.take(name); // no later call reaches these backoffs
  let backoff: Backoff | undefined;
  for (;;) {
    try {
      return await list();
    } catch (error) {
      const fault = attempt.faultOf(error, family);
      if (!frame.outageWaitMs || fault?.kind !== "outage") throw error;
      waits.busy(1);
      try {
        if (!backoff) {
          backoff = new Backoff(frame, `${family}/${history.lastSuccess?.seq ?? 0}`, toolTries(frame)); // each outage has its own clock
          await backoff.resume();
        }
        if (!await backoff.waitOut(fault, describe(error))) throw error;
      } finally {
        waits.busy(-1);
      }
    }
  }
}
