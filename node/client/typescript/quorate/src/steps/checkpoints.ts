// The checkpoints of a task and of its steps.
//
// The cluster stores one checkpoint for a task. While steps have their own, it is {"!checkpoints": {OWNER: STATE, …}}.
// An owner is the full name of a step, or "" for the task.

import type { Attempt } from "../tasks/attempt.js";
import { checkpointDigestOf } from "../tasks/requests.js";
import type { Frame } from "./frame.js";

const severalKey = "!checkpoints";

/** By capability, so that it outlasts a suspension, the prefix of the step that has last called t.save. It only decides a warning. */
const savers = new Map<string, string>();

const ownerOf = (frame: Frame): string => frame.prefix.slice(0, -1);

export class Checkpoints {
  private states?: Map<string, unknown>;
  private version: number;
  private saving?: Promise<unknown>;

  constructor(private readonly attempt: Attempt, private readonly store: (state: unknown, version: number) => Promise<unknown>) {
    const { checkpoint } = attempt.lease;
    this.version = checkpoint?.version ?? 0;
    if (checkpoint) this.replace(new Map(Object.entries(Object(checkpoint.state)[severalKey] ?? { "": checkpoint.state })));
  }

  readShared(frame: Frame): unknown {
    const state = this.states?.get("");
    const saver = savers.get(this.capability) ?? "";
    const isRelated = frame.prefix.startsWith(saver) || saver.startsWith(frame.prefix);
    if (state !== undefined && !isRelated) {
      this.attempt.cluster.warnOnce(`checkpoint ${this.capability}`,
        `step "${ownerOf(frame)}" of task ${this.attempt.lease.task_id} shares t.checkpoint with step "${saver.slice(0, -1)}", and may skip work; ` +
        "use t.stepCheckpoint and t.saveStepCheckpoint for a step's own progress, or return a cursor from the step");
    }
    return state;
  }

  saveShared(frame: Frame, state: unknown): Promise<void> {
    savers.set(this.capability, frame.prefix);
    return this.save("", state);
  }

  readOwn(frame: Frame): unknown {
    return this.states?.get(ownerOf(frame));
  }

  saveOwn(frame: Frame, state: unknown): Promise<void> {
    return this.save(ownerOf(frame), state);
  }

  private get capability(): string {
    return `${this.attempt.lease.action}:${this.attempt.lease.target}`;
  }

  private save(owner: string, state: unknown): Promise<void> {
    const saved = Promise.resolve(this.saving).then(() => this.write(owner, state));
    this.saving = saved.catch(() => {});
    return saved;
  }

  private async write(owner: string, state: unknown): Promise<void> {
    const needed = [...this.states ?? []].filter(([name]) => this.attempt.journal?.get(name)?.state !== "done");
    const states = new Map(needed).set(owner, state);
    const version = ++this.version; // explicit, so that a delayed duplicate cannot replace a newer checkpoint
    await this.store(owner === "" && states.size === 1 ? state : { [severalKey]: Object.fromEntries(states) }, version);
    this.replace(states);
  }

  private replace(states: Map<string, unknown>): void {
    this.states = states;
    this.attempt.checkpointDigest = checkpointDigestOf(states.get(""));
  }
}
