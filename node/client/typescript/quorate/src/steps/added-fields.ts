// Recognizes a map's saved items after a deploy has added fields with defaults to them.
//
// Only an item's fingerprint is saved. A new default has the same value in every item, so the search omits such fields
// until it finds a saved fingerprint. An item with a changed value therefore never matches.

import { isDeepStrictEqual } from "node:util";
import { fingerprintOf } from "./identity.js";

const maxCandidates = 1000; // sets of fields, for one map
const maxProbes = 5000; // fingerprints that the search computes
const maxDepth = 6;

/** Replaces the fingerprint of each item that is saved with fewer fields. */
export function withoutAddedFields(items: unknown[], fingerprints: string[], saved: ReadonlySet<string>): string[] {
  const isNew = (i: number): boolean => fingerprints[i] !== "" && !saved.has(fingerprints[i]);
  const candidates = subsets(constantFields(items.filter((_, i) => isNew(i))));
  const found: string[][] = [];
  let probes = 0;
  return items.map((item, i) => {
    if (!isNew(i)) return fingerprints[i];
    for (const fields of probes < maxProbes ? [...found, ...candidates] : found) {
      probes++;
      const earlier = fingerprintOf([copy(item, (path) => !fields.includes(path))]);
      if (!saved.has(earlier)) continue;
      if (!found.includes(fields)) found.push(fields);
      return earlier;
    }
    return fingerprints[i];
  });
}

/** Copies the fields that `keep` accepts. The members of an array share its path. */
function copy(value: unknown, keep: (path: string, field: unknown) => boolean, path = "", depth = 0): unknown {
  if (depth === maxDepth) return value;
  if (Array.isArray(value)) return value.map((member) => copy(member, keep, path, depth + 1));
  if (!value || Object.getPrototypeOf(value) !== Object.prototype) return value;
  const fields = Object.entries(value).filter(([key, field]) => keep(`${path}.${key}`, field));
  return Object.fromEntries(fields.map(([key, field]) => [key, copy(field, keep, `${path}.${key}`, depth + 1)]));
}

function constantFields(items: unknown[]): string[] {
  const first = new Map<string, unknown>();
  const varying = new Set<string>();
  copy(items, (path, field) => {
    if (!first.has(path)) first.set(path, field);
    else if (!isDeepStrictEqual(first.get(path), field)) varying.add(path);
    return true;
  });
  return [...first.keys()].filter((path) => !varying.has(path));
}

/** Returns non-empty subsets, smallest first. */
function subsets(fields: string[]): string[][] {
  const all = fields.map((field) => [field]);
  for (const subset of all) {
    if (all.length >= maxCandidates) break;
    for (const field of fields.slice(fields.indexOf(subset[subset.length - 1]) + 1)) all.push([...subset, field]);
  }
  return all.slice(0, maxCandidates);
}
