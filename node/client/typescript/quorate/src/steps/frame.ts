// Where code runs: in a handler, or in the function of one of its steps. A frame gives operations their names.

import { typeName } from "../core/options.js";
import type { Scope } from "../core/timers.js";
import type { Attempt } from "../tasks/attempt.js";
import { isPublish } from "./history.js";
import { mapIdentity, tag } from "./identity.js";
import { Journal } from "./journal.js";
import { type CallKind, Names } from "./names.js";

export const maxNameBytes = 256;
const maxScopeBytes = 256;

/** The application's function for a step, and its argument in a map. */
export interface StepCode {
  run: object;
  item?: unknown;
}

/** Tells a framework's adapter about the steps of a frame, and about those inside them. */
export interface StepObserver {
  /** It is called in the async context of the operation's caller. */
  noteStep(step: string): void;
  /** The step's child has an idempotency key. */
  noteKey(step: string): void;
}

interface Table {
  /** Those of the claimed steps that have one. */
  fingerprints: Map<string, string>;
  /** Names, as the handler gave them, whose operations have not finished. */
  active: Set<string>;
  /** For each signal name, how many numbers were taken, and those that were given back. */
  signals: Map<string, { taken: number; free: number[] }>;
}

/** A step's function has its own frame for each try. Its operations are named STEP/NAME,
 * because a replay skips a saved step, which would otherwise change the numbers of repeated names. */
export class Frame {
  closed = false;
  /** The steps that the code has reached, with those inside its finished steps. */
  stepCount = 0;
  /** Aborts when the timeout of this try, or of an enclosing one, has passed. */
  expiry?: Scope;
  abortSignal?: AbortSignal;
  /** Tells a framework's adapter that the code has started an operation of its own. */
  onOperation?: () => void;
  observer?: StepObserver;
  code?: StepCode;
  /** An adapter's check of the function's result. Its error counts as the function's. */
  checkResult?: (result: unknown) => void;
  /** Lets an adapter add the cause that a framework has left out of the function's error. */
  addCause?: (error: unknown) => void;
  /** The nearest outageWait. */
  outageWaitMs?: number;
  /** The outermost map that runs this code. Its items share one outageWait. */
  map?: string;
  /** The number of the try that runs in this frame. */
  tryNumber = 1;
  /** The try has streamed text, so its call is charged even if it fails. */
  hasStreamed = false;
  /** How many frames wait for a tool, among this one and those inside it. While one does, the function's outcome is discarded. */
  parked = 0;
  /** This frame is one of them, so its code starts no further call or operation; see parked.ts. */
  awaitsTool = false;
  /** Its own calls that wait in place for a limit, or have abandoned that wait. */
  limitWaits?: Set<object>;
  private tables?: Table;
  private matcher?: Names;
  private blocked = 0;

  constructor(readonly attempt: Attempt, readonly parent?: Frame, readonly prefix = "") {
    this.expiry = parent?.expiry;
    this.outageWaitMs = (parent ?? attempt).outageWaitMs;
    this.map = parent?.map;
    this.observer = parent?.observer;
  }

  get journal(): Journal {
    return (this.attempt.journal ??= new Journal(this.attempt));
  }

  /** Whether the code has used a durable operation. */
  get nested(): boolean {
    return this.tables !== undefined;
  }

  /** Whether the code waits, itself or in a step inside it. */
  get isBlocked(): boolean {
    return this.blocked > 0;
  }

  get hasOneWait(): boolean {
    return this.blocked === 1;
  }

  get names(): Names {
    return (this.matcher ??= new Names(this.journal, this.prefix, this.enclosing().length));
  }

  /** Returns the step name of a new operation, which must call release when it has finished. */
  claim(name: string, kind: CallKind = "value", identity = ""): string {
    const { active } = this.table(name);
    if (active.has(name)) {
      throw this.journal.fail(`two concurrent operations are named "${this.prefix}${name}"; give each its own name, or use t.map`);
    }
    active.add(name);
    if (kind !== "adapter") this.onOperation?.();
    return this.reserve(this.names.claim(this.prefix + name, kind, identity), identity);
  }

  /** Like claim, but returns the step names of a map's items. */
  claimItems(name: string, kind: CallKind, fingerprints: string[]): string[] {
    const map = this.claim(name, "map", fingerprints.some(Boolean) ? mapIdentity(fingerprints) : "");
    this.stepCount--; // the map itself is no step
    return this.names.claimItems(this.prefix + name, map, kind, fingerprints).map((item, i) => this.reserve(item, fingerprints[i]));
  }

  /** Like claim, but several undo steps of one name may be saved concurrently. */
  claimUndo(name: string, fingerprint: string): string {
    this.table(name);
    return this.reserve(this.names.claim(`${this.prefix}${name}!undo`, "undo", fingerprint), "");
  }

  release(name: string): void {
    this.tables?.active.delete(name);
  }

  /** Returns the fields that identify a step in its request. */
  identify(name: string): { name: string; fingerprint?: string; scope?: string } {
    if (!this.attempt.protocol2) return { name };
    if (!this.parent) return { name, fingerprint: this.tables?.fingerprints.get(name) };
    const enclosing = this.enclosing();
    while (enclosing.join(" ").length > maxScopeBytes) enclosing.pop();
    const scope = enclosing.some((entry) => entry !== "-") ? enclosing.join(" ") : undefined;
    return { name, fingerprint: this.tables?.fingerprints.get(name), scope };
  }

  /** Returns the fingerprints of the enclosing steps, outermost first. */
  private enclosing(): string[] {
    const { parent } = this;
    return parent ? [...parent.enclosing(), parent.tables?.fingerprints.get(this.prefix.slice(0, -1)) ?? "-"] : [];
  }

  /** Returns the step of the next signal with this name, and a function that gives it back unread. */
  claimSignal(name: string): [step: string, giveBack: () => void] {
    const { signals } = this.table(name);
    if (this.parent) {
      throw this.journal.fail(`the function of step "${this.prefix.slice(0, -1)}" waits for the signal "${name}"; wait outside the step, or use t.ask`);
    }
    this.onOperation?.();
    const numbers = signals.get(name) ?? { taken: 0, free: [] };
    signals.set(name, numbers);
    const n = numbers.free.sort((a, b) => a - b).shift() ?? ++numbers.taken;
    return [this.reserve(this.names.take(`${name}#${n}`), ""), () => numbers.free.push(n)];
  }

  /** Counts a wait that begins (1) or ends (-1). Returns how many enclosing steps stop or resume running because of it. */
  block(change: 1 | -1): number {
    if (!this.parent) return 0;
    this.blocked += change;
    return Number(!this.closed && this.blocked === (change > 0 ? 1 : 0)) + this.parent.block(change);
  }

  /** Returns a frame in which one operation of this code can wait as a step does. */
  forOperation(): Frame {
    return new Frame(this.attempt, this, this.prefix);
  }

  /** Ends a try. A function that returned with a wait still open counts as running again. */
  close(): void {
    this.closed = true;
    this.journal.parked.endTry(this);
    if (this.blocked > 0) this.journal.waits.busy(1);
  }

  private table(name: unknown): Table {
    this.expiry?.throwIfAborted();
    if (typeof name !== "string" || name === "") {
      throw this.journal.fail(`the first argument of a durable operation is its name, a non-empty string, not ${name === "" ? '""' : `a value of type ${typeName(name)}`}`);
    }
    return (this.tables ??= { fingerprints: new Map(), active: new Set(), signals: new Map() });
  }

  private reserve(full: string, identity: string): string {
    if (Buffer.byteLength(full) > maxNameBytes) throw this.journal.fail(`the step name "${full.slice(0, 60)}…" exceeds ${maxNameBytes} bytes; use a shorter name or a hash`);
    if (/[\p{Cc}\p{Cs}]/u.test(full)) throw this.journal.fail(`the step name ${JSON.stringify(full)} contains a control character or invalid Unicode`);
    if (identity.startsWith(tag) && !identity.includes("\n")) this.tables?.fingerprints.set(full, identity); // not the text of a question
    this.stepCount++;
    this.observer?.noteStep(full);
    this.attempt.locks?.noteOperation(!isPublish(full));
    const { failures, requests } = this.journal;
    failures.begin(full);
    if (this.parent) return full;
    requests?.noteOperation();
    if (failures.outage && !isPublish(full) && !full.includes("!undo")) failures.outage.later.push(full);
    return full;
  }
}
