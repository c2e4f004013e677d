// Gives model and tool calls their step names, also when several runs of a framework are concurrent.
//
// All calls of a frame share the names `model`, `model~2`, …. A replay may make them in another order, and a crash leaves
// gaps. A step's value therefore has a label, by which the same call finds it again. A call whose request has changed, as
// after a deploy, takes its step by position. Steps of older SDKs have no label, and steps/names.ts matches them.

import { pause } from "../../core/timers.js";
import type { Frame } from "../../steps/frame.js";
import { append } from "../../steps/history.js";
import { fingerprintOf, tag } from "../../steps/identity.js";
import { differs } from "../../steps/names.js";

const maxPeers = 64; // in one label
const ownerWaitMs = 500; // before a changed call takes a step that a slower run may still ask for

export interface Label {
  /** The digest of the request, and the number of identical requests before it. */
  key: string;
  /** The digest of the part of the request that no deploy changes. */
  stage: string;
  /** The keys of the calls that were unfinished when the step was saved. It is present once runs have been concurrent. */
  peers?: string[];
}

export interface Call {
  name: string;
  /** The step's fingerprint. */
  identity: unknown;
  request: unknown;
  stage: unknown;
}

const matchers = new WeakMap<Frame, Matcher>();
const digestOf = (value: unknown): string => fingerprintOf([value]).slice(tag.length);

export function matcherOf(frame: Frame): Matcher {
  if (!matchers.has(frame)) matchers.set(frame, new Matcher(frame));
  return matchers.get(frame) as Matcher;
}

export class Matcher {
  /** Several runs have overlapped, in this attempt or an earlier one. */
  concurrent = false;
  /** The labels of the calls of this run, by step. */
  private readonly claimed = new Map<string, Label>();
  private readonly saved = new Map<string, Label>();
  private readonly byKey = new Map<string, string[]>();
  private readonly peers = new Set<string>();
  private readonly repeats = new Map<string, number>();
  /** The name of each call in flight, by step. */
  private readonly running = new Map<string, string>();
  /** The labels of the calls that have not been seen to be saved, by step. */
  private readonly unfinished = new Map<string, Label>();

  constructor(private readonly frame: Frame) {
    const { history } = frame.journal;
    for (const { name, value } of frame.parent ? history.inside(frame.prefix.slice(0, -1)) : history.steps.values()) {
      const label = Object(value).call as Label | undefined;
      const step = name.replace(/\/!error\d+$/, "");
      if (!label?.key || !/^(model(~\d+)?|tool\/[^/]+)$/.test(step.slice(frame.prefix.length))) continue;
      this.saved.set(step, label);
      append(this.byKey, label.key, step);
      this.concurrent ||= label.peers !== undefined;
      for (const peer of label.peers ?? []) this.peers.add(peer);
    }
  }

  /** Returns the call's step, and counts the call as running until `leave`. */
  async claim(call: Call): Promise<string> {
    const { frame } = this;
    const digest = digestOf([call.name, call.request]);
    const earlier = this.repeats.get(digest) ?? 0;
    this.repeats.set(digest, earlier + 1);
    const label = { key: `${digest}.${earlier}`, stage: digestOf(call.stage) };
    const fingerprint = fingerprintOf(call.identity);
    this.noteOverlap(call.name);
    const own = this.byKey.get(label.key) ?? [];
    let step = own.find((name) => !this.claimed.has(name));
    if (!step && this.concurrent) {
      if (own.length > 0) throw frame.journal.mismatch(differs(own[0], "for this call, but a concurrent call with another request has received its outcome"));
      step = this.byPosition(call.name, label, fingerprint);
      if (this.saved.has(step)) {
        frame.journal.waits.busy(1);
        await pause(call.stage === undefined ? ownerWaitMs : 1, frame.attempt.stopping);
        frame.journal.waits.busy(-1);
        step = this.byPosition(call.name, label, fingerprint);
      }
    }
    if (step) {
      frame["table"](call.name);
      frame["reserve"](frame.names.take(step), fingerprint);
    } else {
      step = frame.claim(call.name, "adapter", fingerprint);
      frame.release(call.name);
    }
    this.claimed.set(step, label);
    this.unfinished.set(step, label);
    this.enter(step, call.name);
    return step;
  }

  enter(step: string, name: string): void {
    this.noteOverlap(name);
    this.running.set(step, name);
  }

  leave(step: string): void {
    this.running.delete(step);
  }

  /** Returns the label to save with the step. */
  labelOf(step: string): Label | undefined {
    const label = this.claimed.get(step);
    if (!label || !this.concurrent) return label;
    for (const name of this.unfinished.keys()) if (this.frame.journal.get(name)) this.unfinished.delete(name);
    return { ...label, peers: [...this.unfinished.values()].filter((each) => each !== label).slice(0, maxPeers).map(({ key }) => key) };
  }

  /** The tools of one run overlap only with each other. */
  private noteOverlap(name: string): void {
    this.concurrent ||= [...this.running.values()].some((other) => name === "model" || other === "model" || other === name);
  }

  /** Returns the step that this call has begun, or else the first name that is free or may be its step. */
  private byPosition(name: string, label: Label, fingerprint: string): string {
    const { journal: { history }, prefix, names } = this.frame;
    const base = prefix + name;
    const last = Math.max(1, ...history.repeats.get(base) ?? []);
    let depth = 0;
    for (let outer = this.frame.parent; outer; outer = outer.parent) depth++;
    let first: string | undefined;
    for (let n = 1; !first || n <= last; n++) {
      const step = n === 1 ? base : `${base}~${n}`;
      if (names["claimed"].has(step)) continue;
      const saved = this.saved.get(step);
      const isSame = history.has(step) && history.fingerprint(step, depth) === fingerprint;
      if (isSame && !saved) return step;
      const isDeployed = (history.record(step)?.seq ?? Infinity) <= history.otherCodeSeq;
      const fitsStage = saved ? saved.stage === label.stage : name === "model";
      const mayBeOwn = fitsStage && (isSame || isDeployed) && !this.peers.has(label.key);
      if (mayBeOwn || !history.has(step)) first ??= step;
    }
    return first;
  }
}
