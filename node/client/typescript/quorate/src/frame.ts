// Where code runs: in a handler, or in the function of one of its steps. A frame gives operations their names.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Attempt } from "./attempt.js";
import { Journal } from "./journal.js";
import { typeName } from "./options.js";

const maxNameBytes = 256;

export const current = new AsyncLocalStorage<Frame>();

/** Returns the innermost running step of the attempt that the calling code belongs to, or the root. */
export function frameOf(root: Frame): Frame {
  let frame = current.getStore();
  while (frame?.closed) frame = frame.parent;
  return frame?.attempt === root.attempt ? frame : root;
}

interface Names {
  used: Set<string>;
  /** The last number that a repeated name got. */
  repeats: Map<string, number>;
  /** Names, as the handler gave them, whose operations have not finished. */
  active: Set<string>;
  /** For each signal name, how many numbers were taken, and those that were given back. */
  signals: Map<string, { taken: number; free: number[] }>;
}

/** A step's function has its own frame for each try. Its operations are named STEP/NAME,
 * because a replay skips a saved step, which would otherwise change the numbers of repeated names. */
export class Frame {
  closed = false;
  private names?: Names;
  private blocked = 0;

  constructor(readonly attempt: Attempt, readonly parent?: Frame, private readonly prefix = "") {}

  get journal(): Journal {
    return (this.attempt.journal ??= new Journal(this.attempt));
  }

  /** Whether the code has used a durable operation. */
  get nested(): boolean {
    return this.names !== undefined;
  }

  /** Returns the step name of a new operation, which must call release when it has finished. */
  claim(name: string): string {
    const { used, repeats, active } = this.table(name);
    if (active.has(name)) {
      throw this.journal.fail(`two concurrent operations are named "${this.prefix}${name}"; give each its own name, or use t.map`);
    }
    let repeat = repeats.get(name) ?? 1;
    let unique = name;
    while (used.has(unique)) unique = `${name}~${++repeat}`;
    const full = this.reserve(unique);
    if (repeat > 1) repeats.set(name, repeat);
    active.add(name);
    return full;
  }

  /** Returns the step names of a map's items. */
  claimItems(full: string, count: number): string[] {
    const name = full.slice(this.prefix.length);
    return Array.from({ length: count }, (_, i) => {
      const item = this.claim(`${name}/${i}`);
      this.release(`${name}/${i}`);
      return item;
    });
  }

  release(name: string): void {
    this.names?.active.delete(name);
  }

  /** Returns the step of the next signal with this name, and a function that gives it back unread. */
  claimSignal(name: string): [step: string, giveBack: () => void] {
    const { signals } = this.table(name);
    if (this.parent) {
      throw this.journal.fail(`the function of step "${this.prefix.slice(0, -1)}" waits for the signal "${name}"; wait outside the step, or use t.ask`);
    }
    const numbers = signals.get(name) ?? { taken: 0, free: [] };
    signals.set(name, numbers);
    const n = numbers.free.sort((a, b) => a - b).shift() ?? ++numbers.taken;
    return [this.reserve(`${name}#${n}`), () => numbers.free.push(n)];
  }

  /** Counts a wait that begins (1) or ends (-1). Returns how many enclosing steps stop or resume running because of it. */
  block(change: 1 | -1): number {
    if (!this.parent) return 0;
    this.blocked += change;
    return Number(!this.closed && this.blocked === (change > 0 ? 1 : 0)) + this.parent.block(change);
  }

  /** Ends a try. A function that returned with a wait still open counts as running again. */
  close(): void {
    this.closed = true;
    if (this.blocked > 0) this.journal.waits.busy(1);
  }

  private table(name: unknown): Names {
    if (typeof name !== "string" || name === "") {
      throw this.journal.fail(`the first argument of a durable operation is its name, a non-empty string, not ${name === "" ? '""' : `a value of type ${typeName(name)}`}`);
    }
    return (this.names ??= { used: new Set(), repeats: new Map(), active: new Set(), signals: new Map() });
  }

  private reserve(name: string): string {
    const full = this.prefix + name;
    if (Buffer.byteLength(full) > maxNameBytes) throw this.journal.fail(`the step name "${full.slice(0, 60)}…" exceeds ${maxNameBytes} bytes; use a shorter name or a hash`);
    if (/[\p{Cc}\p{Cs}]/u.test(full)) throw this.journal.fail(`the step name ${JSON.stringify(full)} contains a control character or invalid Unicode`);
    this.names?.used.add(name);
    return full;
  }
}
