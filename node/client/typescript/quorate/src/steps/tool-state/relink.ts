// Finds the objects of a saved graph (references.ts) in a replay's toolState, before the change is applied.

import { unpack } from "../../core/framework-values.js";
import { type Edit, itemFingerprint } from "./diff.js";
import { type Expected, listKey } from "./origins.js";
import { copyOf, locate, type Restoration } from "./patch.js";
import { fingerprintWithout, type Graph, type Member } from "./references.js";
import type { Snapshot } from "./snapshot.js";

function memberOf({ items, fields }: Snapshot, { key, fingerprint, unwritten, exact }: Member): Snapshot | undefined {
  const atKey = items ? items[key as number] : fields?.get(unpack(key));
  const find = (matches: (node: Snapshot) => boolean): Snapshot | undefined => (atKey && matches(atKey) ? atKey : items?.find(matches));
  const except = new Set(unwritten?.except.map(unpack));
  const identical = fingerprint ? find((node) => itemFingerprint(node) === fingerprint) : undefined;
  const found = identical ?? (unwritten && find((node) => fingerprintWithout(node, except) === unwritten.fingerprint));
  const member = found ?? (exact ? undefined : atKey);
  return Object(member?.value) === member?.value ? member : undefined;
}

/** Returns the graph's objects, of which the new ones are still unedited. It returns nothing if the data does not fit. */
export function objectsOf({ objects, edits }: Graph, states: Map<string, Snapshot>, { origins }: Restoration): unknown[] | undefined {
  const nodes: Snapshot[] = [];
  for (const object of objects) {
    let node: Snapshot | undefined;
    if ("state" in object) node = states.get(object.state);
    else if ("in" in object) node = memberOf(nodes[object.in], object);
    else if ("set" in object) node = { value: unpack(object.set) };
    else node = { kind: object.kind, value: copyOf(object.kind, nodes[object.copies ?? -1]?.value) };
    if (!node) return undefined;
    nodes.push(node);
  }
  if (edits.some(([number, { kind }]) => nodes[number].kind !== kind)) return undefined;
  // A patch would store copies, whose later changes are not compared with the first run either.
  const patches = edits.flatMap(([, { fields = [], splice }]) => [...fields.map(([, patch]) => patch), ...splice?.added ?? []]);
  for (const patch of patches) if ("ref" in patch) origins.noteAllCreated(nodes[patch.ref]);
  return nodes.map(({ value }) => value);
}

/** Compares the origins of a patch's fields with the first run; see origins.ts. It precedes every edit, because an object
 * with two paths would already be changed on the second. */
export class OriginCheck {
  private readonly visited = new Set<unknown>();

  constructor(private readonly restoration: Restoration, private readonly onReloaded: (field: string) => void) {}

  visit(node: Snapshot | undefined, { kind, base, isPath, was, fields = [], items = [], splice }: Edit, label: string): void {
    if (!node || node.kind !== kind || base === "empty") return;
    const isRepeated = this.visited.has(node.value);
    if (!base && !isPath) this.visited.add(node.value);
    const check = (key: unknown, origin: Snapshot | undefined, expected: Expected, field: string): void => {
      const { origins, atCall } = this.restoration;
      const read = (): Snapshot => origin ?? { value: undefined };
      if (base || isRepeated) origins.note(node.value, key, read);
      else if (!origins.check(Object(node.value), key, read, expected, atCall)) this.onReloaded(field);
    };
    for (const [packed, patch, digest] of fields) {
      const key = unpack(packed);
      const member = node.items ? node.items[Number(key)] : node.fields?.get(key);
      check(key, member, { was: digest, patch }, `${label}.${key}`);
      if ("kind" in patch) this.visit(member, patch, `${label}.${key}`);
    }
    if (!node.items || (items.length === 0 && !splice)) return;
    check(listKey, node, { was }, label);
    for (const [index, fingerprint, patch] of items) {
      const found = locate(node.items, index, fingerprint, itemFingerprint);
      const at = found < 0 ? index : found;
      if ("kind" in patch) this.visit(node.items[at], patch, `${label}[${at}]`);
    }
  }
}
