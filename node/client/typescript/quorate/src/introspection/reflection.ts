// Reads the variables of a closure and the private fields of an object, for which JavaScript has no reflection.
//
// It uses an inspector session within the process, which is synchronous and opens no port. The session starts at its first use.

import type { Debugger, Runtime, Session } from "node:inspector";
import { runInThisContext } from "node:vm";
import type { Variables } from "../steps/tool-state/enclosing.js";
import type { PrivateFields } from "../steps/tool-state/snapshot.js";
import { requireFrom } from "./require.js";

export interface Scope {
  /** It is the top level of a file. */
  topLevel: boolean;
  variables: Variables;
}

interface Properties {
  internalProperties?: Runtime.InternalPropertyDescriptor[];
  privateProperties?: Runtime.InternalPropertyDescriptor[];
}

export interface Accessor {
  name: string;
  get(): unknown;
  set(value: unknown): void;
}

const maxCallers = 12;
const debuggerIdleMs = 100; // enabling it lists every script, so the runs of one replay share that cost
const identifiers = /(?<![\p{ID_Continue}$]|[^.]\.)[\p{ID_Start}$_][\p{ID_Continue}$]*/gu;
const objectGroup = "quorate";
const slotKey = "quorate.reflection";
/** Values pass to and from the inspector through this global, which exists only during a call. */
const slotExpression = `globalThis[Symbol.for("${slotKey}")]`;

let session: Session | undefined;
let hasConnected = false;
let disabling: NodeJS.Timeout | undefined;

/** Returns whether the runtime has an inspector. Without it, the functions below find nothing. */
export function canReflect(): boolean {
  if (hasConnected) return session !== undefined;
  hasConnected = true;
  try {
    const inspector = requireFrom(process.execPath)("node:inspector") as { Session: typeof Session }; // a bundle may have no import.meta.url
    session = new inspector.Session();
    session.connect();
    if (scopesOf(post).length === 0) session = undefined;
  } catch {
    session = undefined;
  }
  return session !== undefined;
}

function post<Reply>(method: string, parameters: object): Reply | undefined {
  let reply: unknown;
  session?.post(method, parameters, (_, result) => { reply = result; });
  return reply as Reply | undefined;
}

function withSlot<T>(slot: unknown[], use: () => T): T {
  const main = runInThisContext("globalThis"); // a test framework may run this module in another context
  main[Symbol.for(slotKey)] = slot;
  try {
    return use();
  } finally {
    delete main[Symbol.for(slotKey)];
    post("Runtime.releaseObjectGroup", { objectGroup });
  }
}

function read(target: object, select: (all: Properties) => Runtime.InternalPropertyDescriptor[] | undefined): Variables {
  if (!canReflect()) return new Map();
  const slot: unknown[] = [target];
  return withSlot(slot, () => {
    const objectId = post<Runtime.EvaluateReturnType>("Runtime.evaluate", { expression: `${slotExpression}[0]`, objectGroup })?.result.objectId;
    const all = post<Properties>("Runtime.getProperties", { objectId, ownProperties: true });
    const selected = (select(all ?? {}) ?? []).filter(({ value }) => value);
    const functionDeclaration = `function (...values) { ${slotExpression}.push(...values); }`;
    post("Runtime.callFunctionOn", { objectId, functionDeclaration, arguments: selected.map(({ value }) => value) });
    return new Map(selected.map(({ name }, i) => [name, slot[i + 1]]));
  });
}

/** Returns the scopes around a function, innermost first and without the global one. */
export function scopesOf(closure: object): Scope[] {
  const [list = []] = read(closure, (all) => all.internalProperties?.filter(({ name }) => name === "[[Scopes]]")).values();
  const scopes = Array.from(list as { description: string; object: object }[]).filter(({ description }) => description !== "Global");
  const hasFileScope = scopes.some(({ description }) => description === "Module");
  return scopes.map(({ description, object }, i) => {
    const isCommonJS = !hasFileScope && description === "Closure" && i === scopes.length - 1;
    return { topLevel: isCommonJS || description === "Module" || description === "Script", variables: variablesOf(object) };
  });
}

function variablesOf(scope: object): Variables {
  const variables: Variables = new Map();
  for (const name of Object.getOwnPropertyNames(scope)) {
    try {
      variables.set(name, Reflect.get(scope, name));
    } catch {
      // its declaration has not run yet
    }
  }
  return variables;
}

export function sourceOf(code: unknown): string {
  return typeof code === "function" ? Function.prototype.toString.call(code) : "";
}

/** Returns the words in a function that may be variables. */
export function namesIn(code: unknown): Set<string> {
  return new Set(sourceOf(code).match(identifiers));
}

/** Returns an accessor for each name in each calling function. It throws if that function has no such variable.
 * Only the debugger can reach a variable, so this pauses and resumes the thread within the call. */
export function accessorsOfCallers(names: string[]): Accessor[] {
  const valid = names.filter((name) => name.match(identifiers)?.[0] === name); // they come from saved steps
  if (valid.length === 0 || !canReflect() || !session) return [];
  const literals = valid.map((name) => `{ name: "${name}", get: () => ${name}, set() { ${name} = arguments[0]; } }`);
  const expression = `void ${slotExpression}.push(${literals})`;
  const onPause = ({ params: { callFrames } }: { params: Debugger.PausedEventDataType }): void => {
    const own = callFrames.findIndex(({ functionName }) => functionName === accessorsOfCallers.name);
    for (const { callFrameId } of callFrames.slice(own + 1).slice(0, maxCallers)) post("Debugger.evaluateOnCallFrame", { callFrameId, expression, objectGroup, silent: true });
    post("Debugger.resume", {});
  };
  const accessors: Accessor[] = [];
  clearTimeout(disabling);
  session.once("Debugger.paused", onPause);
  post("Debugger.enable", { maxScriptsCacheSize: 0 });
  post("Debugger.setSkipAllPauses", { skip: false });
  withSlot(accessors, () => post("Runtime.evaluate", { expression: "debugger" }));
  post("Debugger.setSkipAllPauses", { skip: true });
  session.off("Debugger.paused", onPause);
  disabling = setTimeout(post, debuggerIdleMs, "Debugger.disable", {}).unref();
  return accessors;
}

/** Returns the fields by their names, such as "#items". */
function privateFieldsOf(instance: object): Variables {
  return read(instance, (all) => all.privateProperties);
}

/** Returns whether the field has the value now. */
function setPrivateField(instance: object, name: string, value: unknown): boolean {
  if (!privateFieldsOf(instance).has(name)) return false; // so that only a declared name is evaluated
  withSlot([instance, value], () => post("Runtime.evaluate", { expression: `void (${slotExpression}[0].${name} = ${slotExpression}[1])`, replMode: true }));
  return Object.is(privateFieldsOf(instance).get(name), value);
}

const declaresPrivate = new WeakMap<object, boolean>();

function hasPrivateFields(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  if (!prototype) return false;
  if (!declaresPrivate.has(prototype)) declaresPrivate.set(prototype, /\.#[\w$]/.test(String(prototype.constructor)) || hasPrivateFields(prototype));
  return declaresPrivate.get(prototype) === true;
}

export const inspectedFields: PrivateFields = { has: hasPrivateFields, read: privateFieldsOf, write: setPrivateField };
