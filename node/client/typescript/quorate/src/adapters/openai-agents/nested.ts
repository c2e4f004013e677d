// Applies the rules for a tool's errors inside an agent that was made a tool without `durableAgent`.
//
// Such an agent is one step, and released programs depend on the names inside it. Its tools therefore run in that step's
// frame, and wait in the process. A tool's result is saved as `!tool:HASH` unless the frame has started a step meanwhile,
// because skipping such a tool would change the numbers of repeated names.

import { pause } from "../../core/timers.js";
import { SuspendedError } from "../../proxy/suspension.js";
import type { Frame } from "../../steps/frame.js";
import { maxBackoffMs } from "../../steps/outage-waits.js";
import { digest, kept, save } from "../../steps/saved-calls.js";
import type { ToolState } from "../../steps/tool-state/recorder.js";
import { stateOf } from "../../steps/tool-state/restore.js";
import type { Change } from "../../steps/tool-state/timeline.js";
import { adapterTries } from "../common/calls.js";
import { type ToolCall, warnOfOutage } from "../common/tool-calls.js";

/** The names of the calls so far, because a provider may repeat an ID. */
const claimed = new WeakMap<Frame, Set<string>>();

function claim(frame: Frame, call: ToolCall): string {
  const names = claimed.get(frame) ?? new Set();
  for (let n = 0; ; n++) {
    const name = `${frame.prefix}!tool:${digest(JSON.stringify([call.id, call.tool.name, call.input, n]))}`;
    if (names.has(name)) continue;
    claimed.set(frame, names.add(name));
    return name;
  }
}

export async function callNestedTool(frame: Frame, call: ToolCall, run: () => Promise<unknown>): Promise<unknown> {
  if (frame.journal.parked.isStopped(frame)) throw new SuspendedError();
  const name = claim(frame, call);
  const state = stateOf(frame, call.tool);
  const earlier = kept(frame, name);
  if (earlier && "result" in earlier) {
    const { output, changes } = earlier.result as { output: unknown; changes: Change[] };
    if (changes.length > 0) state.replay(changes)();
    return output;
  }
  const { stepCount } = frame;
  await state.takeTurn();
  const output = await runThroughOutage(frame, call, state, run).finally(() => state.endTurn());
  await frame.journal.ready(); // a stop is not the tool's result
  if (frame.journal.parked.isStopped(frame)) throw new SuspendedError(); // nor is a wait
  // The changes are part of the value, because the finished agent's step restores them itself.
  if (!earlier && frame.stepCount === stepCount) await save(frame, name, { result: { output, changes: state.changes } }, undefined, 0, state.changes.length > 0);
  return output;
}

async function runThroughOutage(frame: Frame, call: ToolCall, state: ToolState, run: () => Promise<unknown>): Promise<unknown> {
  const { attempt, journal, outageWaitMs = 0 } = frame;
  const step = frame.prefix.slice(0, -1);
  for (let waitedMs = 0; ;) {
    const started = performance.now();
    try {
      const result = await state.record(run);
      state.search?.warnOfCaptured(state.changes, "pass the data as the run's toolState");
      return result;
    } catch (error) {
      if (frame.awaitsTool) throw error;
      const fault = attempt.faultOf(error, step);
      const hasOwnSteps = journal.history.inside(step).some(({ name }) => !name.startsWith(`${step}/model`) && !name.startsWith(`${step}/!`));
      const leavesNothing = state.changes.length === 0 && !hasOwnSteps; // a second try would make these again
      const mayRepeat = leavesNothing && !attempt.isEffect && !call.signal?.aborted;
      if (fault?.kind !== "outage" || !mayRepeat || waitedMs >= outageWaitMs) {
        const substitute = call.substitute?.();
        if (!substitute) throw error;
        warnOfOutage(frame, step, call.tool.name, error, leavesNothing ? undefined : "to wait for the service first, set outageWait and use durableAgent(t, agent).asTool");
        return substitute.result;
      }
      const ms = Math.min(Math.max(adapterTries.delayMs, Math.min(waitedMs, maxBackoffMs), fault.resetMs), outageWaitMs - waitedMs);
      waitedMs += ms + performance.now() - started;
      if (!attempt.cluster.inMemory) await pause(ms, attempt.stopping);
      await journal.ready();
    }
  }
}
