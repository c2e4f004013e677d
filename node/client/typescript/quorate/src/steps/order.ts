// The order in which a handler receives the outcomes of its steps.

import { setImmediate } from "../core/real-timers.js";
import type { Step } from "../core/step-types.js";

interface Turn {
  /** The cluster's time, which orders the turns whose `seq` is unknown (0). */
  readonly time: number;
  readonly seq: number;
  readonly arrival: number;
  release(): void;
}

function precedes(a: Turn, b: Turn): boolean {
  return ((a.seq && b.seq ? a.seq - b.seq : a.time - b.time) || a.arrival - b.arrival) < 0;
}

/** Releases outcomes in the order in which the cluster stored them, in the first run and in every replay.
 * Each has its own macrotask, so a branch reaches its next operation before another branch continues.
 * Concurrent branches therefore claim a repeated name in the same order in every run. */
export class Order {
  /** A binary min-heap. */
  private readonly turns: Turn[] = [];
  private arrivals = 0;
  private deferred = 0;

  /** `behind` returns whether an outcome before this sequence number may still arrive. Call `resume` when that can have changed. */
  constructor(private readonly behind: (seq: number) => boolean) {}

  /** With `opened`, it orders the step's opening. A later change replaces that sequence number, so only its time counts. */
  turn(step: Step, opened: boolean): Promise<void> {
    return new Promise((release) => {
      const time = Date.parse(opened ? step.opened_at : step.at) || 0; // a file that this attempt has stored has no time
      this.push({ time: opened ? time + 0.5 : time, seq: opened ? 0 : step.seq, arrival: this.arrivals++, release });
      setImmediate(this.next);
    });
  }

  /** Whether an outcome is about to be released. */
  get releasing(): boolean {
    return this.turns.length > this.deferred;
  }

  resume(): void {
    for (; this.deferred > 0; this.deferred--) setImmediate(this.next);
  }

  private readonly next = (): void => {
    if (this.behind(this.turns[0].seq)) this.deferred++;
    else this.pop().release();
  };

  private push(turn: Turn): void {
    const { turns } = this;
    let at = turns.length;
    for (; at > 0 && precedes(turn, turns[(at - 1) >> 1]); at = (at - 1) >> 1) turns[at] = turns[(at - 1) >> 1];
    turns[at] = turn;
  }

  private pop(): Turn {
    const { turns } = this;
    const [first] = turns;
    const last = turns.pop() as Turn;
    if (turns.length === 0) return first;
    let at = 0;
    for (let child = 1; child < turns.length; at = child, child = 2 * at + 1) {
      if (child + 1 < turns.length && precedes(turns[child + 1], turns[child])) child++;
      if (!precedes(turns[child], last)) break;
      turns[at] = turns[child];
    }
    turns[at] = last;
    return first;
  }
}
