// Chooses the part of a client in a toolState that is saved.
//
// A client's methods do not tell a library's connection from the application's class with a cart, so only its data counts:
// the public fields. A client that is an emitter, or holds a function or a handle, is connected. Its own fields may be flags
// and tokens, so only changes within its lists and objects of plain data are saved. Every other change gets a warning.

import { EventEmitter } from "node:events";
import { types } from "node:util";
import { entriesOf, isAtom, isClient, isNeverEntered, kindOf, publicFieldsOf } from "../../core/shapes.js";

const maxStamped = 10_000; // values in the fields that are not saved

export interface ClientNote {
  isConnected: boolean;
  /** Differs after a change to a field that is not saved. It stays in memory. */
  stamp: string;
}

function isPrivate(key: string): boolean {
  return key.startsWith("_");
}

/** `onClient` is the verdict on a client within the values, which is not entered. */
function isData(values: unknown[], onClient: boolean): boolean {
  const seen = new Set(values);
  for (const value of seen) {
    if (isAtom(value)) continue;
    if (!kindOf(value) || types.isProxy(value)) return false;
    if (!isClient(Object(value))) for (const [, member] of entriesOf(value)) seen.add(member);
    else if (!onClient) return false;
  }
  return true;
}

export function savedPartOf(client: object): { isConnected: boolean; fields: [string, unknown][] } {
  const all = publicFieldsOf(client);
  const shown = all.filter(([key]) => !isPrivate(key));
  const hidden = all.filter(([key]) => isPrivate(key));
  const valuesOf = (fields: [string, unknown][]): unknown[] => fields.map(([, value]) => value);
  const isEmitter = client instanceof EventEmitter || client instanceof EventTarget;
  const isConnected = isEmitter || !isData(valuesOf(shown), true) || !isData(valuesOf(hidden), false);
  return { isConnected, fields: isConnected ? shown.filter(([, value]) => kindOf(value) && isData([value], false)) : shown };
}

/** Describes the fields other than the saved ones, outermost first. */
export function stampOfRest(client: object, saved: ReadonlyMap<unknown, unknown>): string {
  const seen = new Set<unknown>([client]);
  const pending = publicFieldsOf(client).filter(([key]) => !saved.has(key)) as [unknown, unknown][];
  const parts = [];
  for (const [key, value] of pending) {
    parts.push(isAtom(key) ? key : "", isAtom(value) ? String(value instanceof Date ? value.getTime() : value) : typeof value);
    if (!kindOf(value) || types.isProxy(value) || seen.has(value) || isNeverEntered(Object(value))) continue;
    seen.add(value);
    const members = [...entriesOf(value)];
    parts.push(members.length);
    pending.push(...members.slice(0, Math.max(0, maxStamped - pending.length)));
  }
  return parts.join();
}
