// Relates a tool's changes to the variables of the steps around its run, because a replay skips a finished step with its tools.

import { pack, unpack } from "../../core/framework-values.js";
import { entriesOf, isAtom, kindOf } from "../../core/shapes.js";
import type { Frame, StepCode } from "../frame.js";
import type { Edit } from "./diff.js";
import type { Root } from "./references.js";

const maxSearched = 10_000; // values in the variables of one step

export type Variables = Map<string, unknown>;
export type Patches = [variable: string, patch: Edit | null][];

interface Place {
  variable: string;
  /** The containers that lead to the object, innermost first. */
  path: [container: unknown, key: unknown][];
}

/** Tells which data a replay can reach when it skips a step. */
export interface Reach {
  variablesOf(code: StepCode, caller: Frame): Variables;
  isShared(value: unknown): boolean;
}

function placesIn(variables: Variables, { isShared }: Reach): Map<unknown, Place> {
  const places = new Map<unknown, Place>();
  const add = (value: unknown, place: Place): unknown => !places.has(value) && !isShared(value) && kindOf(value) && places.set(value, place);
  for (const [variable, value] of variables) add(value, { variable, path: [] });
  let left = maxSearched;
  for (const [container, { variable, path }] of places) {
    for (const [key, member] of entriesOf(container)) {
      if (--left < 0) return places;
      if (isAtom(key)) add(member, { variable, path: [[container, key], ...path] });
    }
  }
  return places;
}

export class EnclosingStep {
  private readonly places: Map<unknown, Place>;

  constructor(readonly name: string, private readonly variables: () => Variables, reach: Reach) {
    this.places = placesIn(variables(), reach);
  }

  /** Returns the steps up to the handler, or up to a tool, which records the changes as its own. */
  static around({ code, parent, prefix }: Frame, reach: Reach): EnclosingStep[] {
    if (!code || !parent) return [];
    return [new EnclosingStep(prefix.slice(0, -1), () => reach.variablesOf(code, parent), reach), ...EnclosingStep.around(parent, reach)];
  }

  /** Returns the parts of the tool's patches that outlive the step. */
  translate(patches: Patches, ofTool: Variables): Patches {
    const variables = this.variables();
    return patches.flatMap(([name, patch]): Patches => {
      const isSameVariable = variables.has(name) && Object.is(variables.get(name), ofTool.get(name));
      if (patch && isSameVariable) return [[name, patch]];
      return patch && !patch.assigns ? this.locate(ofTool.get(name), patch) : [];
    });
  }

  /** Returns the parts of the tool's states that outlive the step, as parts of the step's variables. */
  translateRoots(roots: Root[]): Root[] {
    const variables = this.variables();
    const placed = new Map<unknown, { root: Root; place: Place }>();
    const queue = new Map(roots.map((root) => [root.before.value, root]));
    for (const [value, root] of queue) {
      const place = variables.get(root.state) === value ? { variable: root.state, path: [] } : this.places.get(value);
      if (place) placed.set(value, { root, place });
      for (const [key, before] of place ? [] : root.before.items?.entries() ?? root.before.fields ?? []) {
        const after = root.after.items?.[key as number] ?? root.after.fields?.get(key);
        if (before.kind && after?.kind && after.value === before.value && !queue.has(before.value)) queue.set(before.value, { ...root, before, after });
      }
    }
    const outermost = [...placed.values()].filter(({ place }) => !place.path.some(([container]) => placed.has(container)));
    return outermost.map(({ root, place }) => ({ ...root, state: place.variable, keys: place.path.map(([, key]) => key).reverse() }));
  }

  private locate(value: unknown, patch: Edit): Patches {
    const place = this.places.get(value);
    if (place) return [[place.variable, place.path.reduce(enclose, patch)]];
    const members = new Map(entriesOf(value));
    const edits = [...patch.fields ?? [], ...(patch.items ?? []).map(([index, , edit]) => [index, edit] as const)];
    return edits.flatMap(([key, edit]) => ("kind" in edit && !edit.base ? this.locate(members.get(unpack(key)), edit) : []));
  }
}

function enclose(patch: Edit, [container, key]: Place["path"][number]): Edit {
  return { kind: kindOf(container) ?? "object", fields: [[container instanceof Map ? pack(key) : String(key), patch]], isPath: true };
}
