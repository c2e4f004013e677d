// Gives each signal of one name to a wait that the handler still listens to.
//
// The cluster fills the oldest open step, whose wait may have lost a Promise.race. The signal then goes to a later wait,
// and the two swap their steps. Until there is such a wait, the signal stays unread, and the loser has it too, because the
// handler may await the loser again. Signals arrive in their saved order, so every replay makes the same swaps.
//
// The note !raced:DIGEST=N names the first wait that may swap. The waits that an older SDK has opened keep their outcomes.

import type { Step, Validator } from "../core/step-types.js";
import { pause, Scope } from "../core/timers.js";
import { enterRace, type Entrant, isLabel, raceObservers } from "../introspection/races.js";
import { notesFormat } from "../tasks/attempt.js";
import { digestOf } from "../tasks/requests.js";
import type { Frame } from "./frame.js";
import { valueOf } from "./steps.js";
import { holdMs } from "./waits.js";

export const timerMs = 2 * holdMs; // how long a replay waits for a timer of the process; a longer one is lost in a suspension

type Callback<In, Out> = ((value: In) => Out | PromiseLike<Out>) | null;

const numberOf = (step: string): number => Number(step.slice(step.lastIndexOf("#") + 1));

export class SignalQueue {
  /** By step, the waits that the handler has listened to, and that have not taken a signal. */
  private readonly receivers = new Map<string, Receiver>();
  /** The signals that only abandoned waits have. */
  private readonly spare = new Map<Receiver, Step>();
  private readonly noteKey: string;
  private firstToSwap: number;
  private lastOpened = 0;
  private nextOpening?: Scope;

  constructor(private readonly frame: Frame, private readonly name: string) {
    this.noteKey = `!raced:${digestOf(name)}`;
    this.firstToSwap = Number(frame.journal.notes(this.noteKey)[0] ?? Infinity);
  }

  /** Call it before a wait's step is requested. */
  noteOpening(step: string): void {
    const { journal, attempt } = this.frame;
    this.lastOpened = Math.max(this.lastOpened, numberOf(step));
    this.nextOpening?.close();
    this.nextOpening = undefined;
    const isReplayed = journal.get(step) && !journal.get(step)?.unread;
    if (isReplayed || this.firstToSwap < Infinity || !attempt.format6) return;
    const earlier = [...this.receivers.values()];
    const mayNote = !journal.runKey || (attempt.lease.ledger_format ?? 0) >= notesFormat;
    if (mayNote && earlier.some(({ hasRaced }) => hasRaced)) {
      this.firstToSwap = numberOf(step);
      journal.precede(journal.record([`${this.noteKey}=${this.firstToSwap}`]));
    } else if (earlier.some((receiver) => journal.get(receiver.step)?.state === "open" && !journal.get(receiver.step)?.unread)) {
      attempt.cluster.warnOnce(`signal ${attempt.lease.action}:${attempt.lease.target}`,
        `task ${attempt.lease.task_id} waits for the signal "${this.name}" again, but an earlier wait is open and gets the next one; ` +
        "if the handler has given up on that wait, limit it with { timeout } or t.first");
    }
  }

  warnOfRace(): void {
    const { cluster, lease } = this.frame.attempt;
    cluster.warnOnce(`race ${lease.action}:${lease.target}`,
      `task ${lease.task_id} passes the signal "${this.name}" to Promise.race or Promise.any, where a wait that loses may still take the next signal; ` +
      "limit the wait with { timeout }, or race it with t.first");
  }

  /** Waits for the receiver's step, which may belong to another receiver by the time it has finished. */
  watch(receiver: Receiver): void {
    const { step } = receiver;
    this.receivers.set(step, receiver);
    void this.deliver(step, async () => {
      await receiver.opened;
      await this.frame.journal.waits.until(this.frame, [step], "one");
    });
  }

  /** Offers the oldest spare signal, because the handler listens to the receiver. */
  offer(receiver: Receiver): void {
    if (this.spare.has(receiver)) return this.take(receiver);
    if (this.spare.size === 0 || this.receivers.get(receiver.step) !== receiver) return;
    const [loser, { name }] = [...this.spare].reduce((a, b) => (b[1].seq < a[1].seq ? b : a));
    this.spare.delete(loser);
    // A replay's request, which only marks a kept step as read, must not make the signal miss its turn.
    const isKept = this.frame.journal.get(receiver.step) !== undefined;
    void this.deliver(name, async () => (isKept ? this.frame.journal.ready() : receiver.opened));
  }

  /** The handler has got the outcome of the receiver's step. */
  private take(receiver: Receiver): void {
    this.spare.delete(receiver);
    this.receivers.delete(receiver.step);
    this.frame.journal.history.unreceived.delete(receiver.step);
  }

  private async deliver(name: string, finished: () => Promise<unknown>): Promise<void> {
    const { journal } = this.frame;
    try {
      await finished();
      const step = await journal.turn(journal.get(name) as Step);
      while (this.isEarly(step) && await this.awaitOpening()) await journal.turn(step);
      this.assign(step);
    } catch (e) {
      this.receivers.get(name)?.resolve(() => Promise.reject(e));
    }
  }

  /** Returns whether an earlier run had opened a further wait before the signal came. A timer had then won the current race. */
  private isEarly(step: Step): boolean {
    const next = this.frame.journal.get(`${this.name}#${this.lastOpened + 1}`);
    return Boolean(this.receivers.get(step.name)?.hasRaced) && next !== undefined && Date.parse(next.opened_at) < Date.parse(step.at);
  }

  /** Returns whether the handler has opened its next wait in time. */
  private async awaitOpening(): Promise<boolean> {
    const { lastOpened, frame: { journal, attempt } } = this;
    journal.waits.busy(1);
    await pause(timerMs, (this.nextOpening ??= new Scope(attempt.stopping)));
    journal.waits.busy(-1);
    return this.lastOpened > lastOpened;
  }

  private assign(step: Step): void {
    const owner = this.receivers.get(step.name);
    if (!owner) return;
    const isSpare = owner.isAbandoned && step.state === "done";
    const least = Math.max(this.firstToSwap, numberOf(step.name));
    const taker = isSpare ? [...this.receivers.values()].find((each) => each.listeners > 0 && numberOf(each.step) >= least) : owner;
    if (taker && taker !== owner) {
      [owner.step, taker.step] = [taker.step, owner.step];
      this.receivers.set(owner.step, owner);
      owner.reopen();
    }
    if (taker) this.take(taker);
    else this.spare.set(owner, step);
    const receiver = taker ?? owner;
    receiver.resolve(() => valueOf(this.frame, step, receiver.parse));
  }
}

/** The receiving end of one t.signal. */
export class Receiver {
  /** Undecided races, labels that have not entered one, and other callbacks. */
  listeners = 0;
  hasRaced = false;
  result!: Promise<unknown>;
  private settle?: (outcome: Promise<unknown>) => void;

  constructor(readonly queue: SignalQueue, public step: string, readonly opened: Promise<unknown>, readonly parse?: Validator<unknown>) {
    this.reopen();
  }

  get isAbandoned(): boolean {
    return this.hasRaced && this.listeners === 0;
  }

  /** Returns the start of a chain of callbacks. */
  chain<T>(): Chain<T> {
    return new Chain(this, () => this.result as Promise<T>, false);
  }

  listen(): void {
    if (++this.listeners === 1) this.queue.offer(this);
  }

  resolve(outcome: () => Promise<unknown>): void {
    this.settle?.(outcome());
    this.settle = undefined;
  }

  /** Forgets a signal that has gone to another receiver. */
  reopen(): void {
    if (this.settle) return;
    this.result = new Promise((settle) => { this.settle = settle; });
    this.result.catch(() => {}); // an abandoned wait may time out
  }
}

/** A promise that follows from a signal's wait. Unlike a native one, it shows when it is awaited. */
export class Chain<T> implements Promise<T>, Entrant {
  readonly [Symbol.toStringTag] = "Promise";
  private source: Promise<unknown>;
  private derived: Promise<T>;

  constructor(private readonly receiver: Receiver, private readonly derive: () => Promise<T>, private listens: boolean) {
    this.source = receiver.result;
    this.derived = derive();
    if (listens) receiver.listen();
  }

  /** It is derived again if its signal has gone to another wait. */
  private get promise(): Promise<T> {
    if (this.source !== this.receiver.result) {
      this.source = this.receiver.result;
      this.derived = this.derive();
    }
    return this.derived;
  }

  then<A = T, B = never>(onValue?: Callback<T, A>, onError?: Callback<unknown, B>): Promise<A | B> {
    const derive = (): Promise<A | B> => this.promise.then(onValue, onError);
    if (typeof onValue !== "function") return this.extend(derive, this.listens);
    if (isLabel(onValue)) return this.extend(derive, true);
    this.receiver.listen(); // the callback may act on the signal, even after a lost race
    const derived = derive();
    raceObservers.set(derived, () => this.receiver.queue.warnOfRace());
    return derived;
  }

  catch<B = never>(onError?: Callback<unknown, B>): Promise<T | B> {
    return this.then(undefined, onError);
  }

  finally(always?: (() => void) | null): Promise<T> {
    return this.extend(() => this.promise.finally(always), this.listens);
  }

  [enterRace](): [Promise<T>, () => void] {
    this.receiver.queue.warnOfRace();
    this.receiver.hasRaced = true;
    const inRace = this.extend(() => this.promise, true);
    return [this.promise, () => inRace.stopListening()];
  }

  /** Only the end of a chain counts as a listener. */
  private extend<Next>(derive: () => Promise<Next>, listens: boolean): Chain<Next> {
    const next = new Chain(this.receiver, derive, listens);
    this.stopListening();
    return next;
  }

  private stopListening(): void {
    if (this.listens) this.receiver.listeners--;
    this.listens = false;
  }
}

Object.setPrototypeOf(Chain.prototype, Promise.prototype); // for instanceof
