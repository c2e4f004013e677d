// Applies the rules for a tool's errors inside an agent that was made a tool without `durableAgent`.
//
// Such an agent is one step, and released programs depend on the names inside it. Its tools therefore wait in the process,
// because a suspension would repeat those that have finished.

import { AsyncLocalStorage } from "node:async_hooks";
import { Agent, type Tool } from "@openai/agents";
import type { Frame } from "../frame.js";
import { maxBackoffMs } from "../outage-waits.js";
import { pause } from "../timers.js";
import { adapterTries } from "./calls.js";
import { type ToolCall, warnOfOutage } from "./tool-calls.js";
import { ToolState } from "./tool-state.js";

const wrapping = new AsyncLocalStorage<(tool: Tool) => Tool>();
let isInstalled = false;

/** Wraps the tools of the agents that `run` starts. `asTool` gives no access to its agent, so this extends the class. */
export function withNestedTools<T>(wrap: (tool: Tool) => Tool, run: () => T): T {
  if (!isInstalled) {
    isInstalled = true;
    const { getAllTools } = Agent.prototype;
    Agent.prototype.getAllTools = function (...args) {
      const wrapper = wrapping.getStore();
      const tools = getAllTools.apply(this, args);
      return wrapper ? tools.then((list) => list.map(wrapper)) : tools;
    };
  }
  return wrapping.run(wrap, run);
}

export async function callNestedTool(frame: Frame, call: ToolCall, run: () => Promise<unknown>): Promise<unknown> {
  const { attempt, journal, outageWaitMs = 0 } = frame;
  const step = frame.prefix.slice(0, -1);
  const state = new ToolState(frame, call.tool);
  for (let waitedMs = 0; ;) {
    const started = performance.now();
    try {
      const result = await state.record(run);
      state.warnOfCaptured("keep the data in the run's context");
      return result;
    } catch (error) {
      const fault = attempt.faultOf(error, step);
      const hasOwnSteps = journal.history.inside(step).some(({ name }) => !name.startsWith(`${step}/model`));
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
