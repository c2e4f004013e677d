// Relates a tool's changes to the variables of the steps around its run, because a replay skips a finished step with its tools.

import type { Frame, StepCode } from "../frame.js";
import { variablesAround } from "./captured.js";
import type { Edit } from "./diff.js";
import { entriesOf, isShared } from "./ownership.js";
import type { Variables } from "./reflection.js";
import { isAtom, kindOf } from "./snapshot.js";
import { pack, unpack } from "./values.js";

const maxSearched = 10_000; // values in the variables of one step

export type Patches = [variable: string, patch: Edit | null][];

interface Place {
  variable: string;
  /** The containers that lead to the object, innermost first. */
  path: [container: unknown, key: unknown][];
}

export function variablesOfStep({ run, item }: StepCode): Variables {
  return new Map([["", item], ...variablesAround(run, true)]);
}

function placesIn(variables: Variables): Map<unknown, Place> {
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

  constructor(readonly name: string, private readonly code: StepCode) {
    this.places = placesIn(variablesOfStep(code));
  }

  /** Returns the steps up to the handler, or up to a tool, which records the changes as its own. */
  static around(frame: Frame | undefined): EnclosingStep[] {
    return frame?.code ? [new EnclosingStep(frame.prefix.slice(0, -1), frame.code), ...EnclosingStep.around(frame.parent)] : [];
  }

  /** Returns the parts of the tool's patches that outlive the step. */
  translate(patches: Patches, ofTool: Variables): Patches {
    const variables = variablesOfStep(this.code);
    return patches.flatMap(([name, patch]): Patches => {
      const isSameVariable = variables.has(name) && Object.is(variables.get(name), ofTool.get(name));
      if (patch && isSameVariable) return [[name, patch]];
      return patch && !patch.assigns ? this.locate(ofTool.get(name), patch) : [];
    });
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
