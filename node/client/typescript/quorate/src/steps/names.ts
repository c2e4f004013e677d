// Matches the calls of a run to the steps that earlier runs have saved.
//
// The names poll~2 and read/0 are positions, and a replay may make its calls in another order. A call therefore takes the
// saved step with its own identity, and falls back to its position only if there is none. Each name is claimed at most once.

import type { Step } from "../core/step-types.js";
import { append, type History, paths } from "./history.js";
import { mapIdentity, questionIdentity, tag } from "./identity.js";
import type { Journal } from "./journal.js";

/** The identity of an adapter's call consists of its arguments, which a deploy may change. That of a value is explicit. */
export type CallKind = "value" | "adapter" | "question" | "child" | "effect" | "map" | "undo";

const isFunction = (kind: CallKind): boolean => kind === "value" || kind === "adapter";

/** The uses of one name. */
interface Family {
  /** Saved names by identity, highest first. */
  saved: Map<string, string[]>;
  /** Steps that went to a call with another identity, by their own fingerprints. */
  givenAway: Map<string, string>;
  /** A call has matched out of position, so identities evidently tell the calls apart. */
  reordered: boolean;
  /** No lower number is unclaimed. */
  unclaimed: number;
  /** No lower number is both unclaimed and unsaved. */
  unused: number;
}

const member = (base: string, n: number): string => (n === 1 ? base : `${base}~${n}`);

export function differs(name: string, difference: string): string {
  return `step_differs: step "${name}" was saved ${difference}; compute varying values in a step, pass an identity without them, or use another name`;
}

/** No call claims the parts of an adapter's large value, or its note that the task has a toolState. */
const adapterRecord = /^(!?part\/\w{32}|!tool\/state)$/;

/** The names of a handler, or of one try of a step's function. All of them are full names. */
export class Names {
  private readonly history: History;
  private readonly claimed = new Set<string>();
  private readonly families = new Map<string, Family>();
  /** Steps of earlier runs that this one may still reach. */
  private readonly ahead: string[] = [];

  constructor(private readonly journal: Journal, prefix: string, private readonly depth: number) {
    this.history = journal.history;
    for (const step of prefix ? this.history.inside(prefix.slice(0, -1)) : this.history.steps.values()) {
      if (step.unreached || step.unread) continue;
      if (prefix && step.name.startsWith(`${prefix}!`)) continue; // a record of an earlier try
      if (step.kind === "child") this.history.expected.add(step.name);
      if (!adapterRecord.test(step.name)) this.ahead.push(step.name);
    }
    if (!prefix) this.history.findLast(this.ahead);
  }

  /** Whether an earlier run has passed this point. */
  get replaying(): boolean {
    const { ahead } = this;
    while (ahead.length > 0 && [...paths(ahead[ahead.length - 1])].some((path) => this.claimed.has(path))) ahead.pop();
    return ahead.length > 0;
  }

  isRepeated(base: string): boolean {
    return this.claimed.has(base) || this.families.has(base);
  }

  /** Returns the fingerprints of the saved items of the next map with this name. */
  savedItems(base: string): Set<string> {
    return new Set(this.history.items(this.unclaimed(base), this.depth).values());
  }

  take(name: string): string {
    const { history } = this;
    this.claimed.add(name);
    if (history.last.includes(name)) history.last = [];
    if (!history.has(name)) this.ahead.length = 0;
    const kind = history.steps.get(name)?.kind;
    if (kind === "value" || kind === "file") {
      for (const inner of history.below.get(name) ?? []) history.passBy(inner);
    }
    return name;
  }

  claim(base: string, kind: CallKind, identity: string): string {
    const { history } = this;
    if (!this.claimed.has(base) && !history.has(base) && !history.repeats.has(base)) return this.take(base); // the common case
    const family = this.family(base);
    while (this.claimed.has(member(base, family.unclaimed))) family.unclaimed++;
    const lowest = member(base, family.unclaimed);
    if (!identity || this.isAnonymous(lowest, kind)) return this.take(lowest);
    const { cluster, lease, protocol3 } = this.journal.attempt;
    // A marked step has served a call with other content, whose exact match would be a later repeat of that call.
    if (history.record(lowest)?.mismatched) {
      const isLenient = isFunction(kind) && !cluster.strict;
      const isPinned = protocol3 && kind !== "value" && kind !== "map";
      if (isLenient || isPinned) return this.takeByPosition(family, lowest, kind, identity);
    }
    const exact = this.match(family.saved, identity);
    if (exact) {
      family.reordered ||= exact !== lowest;
      return exact;
    }
    let name = lowest;
    if (family.reordered && (isFunction(kind) || kind === "question")) {
      while (this.claimed.has(name) || this.history.has(name)) name = member(base, family.unused++);
      if (name !== lowest) cluster.warn(`task ${lease.task_id} runs "${name}" as a new step, although no call has matched the saved step "${lowest}"`);
    }
    return this.takeByPosition(family, name, kind, identity);
  }

  /** Returns a name for each item of the map, which has claimed its own name from the family `base`. */
  claimItems(base: string, map: string, kind: CallKind, fingerprints: string[]): string[] {
    const saved = new Map([...this.history.items(map, this.depth)].filter(([name]) => !this.claimed.has(name)));
    const byFingerprint = new Map<string, string[]>();
    for (const [name, fingerprint] of [...saved].reverse()) append(byFingerprint, fingerprint, name);
    const own = fingerprints.map((_, i) => this.unclaimed(`${map}/${i}`));
    const inPlace = own.map((name, i) => {
      const fits = !fingerprints[i] || this.isAnonymous(name, kind) || this.history.fingerprint(name, this.depth) === fingerprints[i];
      return fits ? this.take(name) : "";
    });
    const names = inPlace.map((name, i) => name || this.match(byFingerprint, fingerprints[i]));
    const matched = names.some((name, i) => fingerprints[i] && saved.get(name) === fingerprints[i]);
    const moved = names.some((name, i) => name && !inPlace[i]);
    const areNew = (kind === "value" ? moved : matched) && kind !== "effect"; // a changed effect must meet its saved step, so that the cluster can reject it
    let next = 0;
    return names.map((name, i) => {
      if (name) return name;
      if (kind === "value" && !moved) next = i;
      do {
        name = own[next] ?? `${map}/${next}`;
        next++;
      } while (this.claimed.has(name) || (areNew && saved.has(name)));
      return kind === "value" ? this.takeByPosition(this.family(base), name, kind, fingerprints[i]) : this.take(name);
    });
  }

  private unclaimed(base: string): string {
    let n = 1;
    while (this.claimed.has(member(base, n))) n++;
    return member(base, n);
  }

  /** A step of an older or another SDK matches by position, and must not yield to a later identical call. */
  private isAnonymous(name: string, kind: CallKind): boolean {
    const { history, depth } = this;
    if (!history.has(name)) return false;
    const known = (fingerprint: string): boolean => fingerprint.startsWith(tag) || /^\w+$/.test(fingerprint); // a child's has no tag
    if (kind === "map") return ![...history.items(name, depth).values()].every(known);
    return isFunction(kind) && !known(history.fingerprint(name, depth));
  }

  private match(saved: Map<string, string[]>, identity: string): string {
    const names = saved.get(identity) ?? [];
    for (let name = names.pop(); name; name = names.pop()) {
      if (!this.claimed.has(name)) return this.take(name);
    }
    return "";
  }

  private family(base: string): Family {
    const { history, depth } = this;
    let family = this.families.get(base);
    if (family) return family;
    family = { saved: new Map(), givenAway: new Map(), reordered: false, unclaimed: 1, unused: 1 };
    this.families.set(base, family);
    for (const n of [1, ...history.repeats.get(base) ?? []].sort((a, b) => b - a)) {
      const name = member(base, n);
      if (!history.has(name)) continue;
      const step = history.steps.get(name);
      append(family.saved, history.fingerprint(name, depth), name);
      if (!step) append(family.saved, mapIdentity(history.items(name, depth).values()), name);
      if (step?.question) append(family.saved, questionIdentity(step.question), name);
    }
    return family;
  }

  /** Gives the name to a call without a match, unless that would swap outcomes. The cluster compares children and questions. */
  private takeByPosition(family: Family, name: string, kind: CallKind, identity: string): string {
    const { history, journal } = this;
    if (kind === "map" || kind === "undo") return this.take(name);
    const step = history.record(name);
    const saved = history.fingerprint(name, this.depth) || (step?.question ? questionIdentity(step.question) : "");
    if (saved === identity) return this.take(name);
    const swapped = family.givenAway.get(identity);
    if (swapped) throw journal.mismatch(differs(swapped, "for this call, but an earlier call with another identity has received its outcome"));
    if (!step || step.unreached) return this.take(name); // the cluster checks an unreached child when it is requested again
    family.givenAway.set(saved, name);
    if (isFunction(kind) && saved.startsWith(tag)) this.tolerate(name, step, kind);
    return this.take(name);
  }

  /** Marks the step of a function whose identity differs, or throws. */
  private tolerate(name: string, step: Step, kind: CallKind): void {
    const { history, journal } = this;
    const { cluster, lease } = journal.attempt;
    const mayChange = kind === "adapter" || journal.runKey !== undefined; // a retried run gets its key's current state
    const deployed = mayChange && (step.seq <= history.otherCodeSeq || step.mismatched);
    const message = differs(name, "for a call with another identity");
    if (cluster.strict && !deployed) throw journal.mismatch(message);
    if (step.mismatched) return;
    history.mismatched.add(step.name);
    if (!deployed) cluster.warn(`task ${lease.task_id} uses an outcome that strict mode would reject: ${message}`);
  }
}
