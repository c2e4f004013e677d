// Finds the variables that a tool has captured from its handler's run.
//
// A replay creates these variables again. Those at the top level of a file or around the handler belong to the process,
// which other tasks share, so they are neither saved nor restored.

import { entriesOf, isInstance } from "../core/shapes.js";
import type { Variables } from "../steps/tool-state/enclosing.js";
import type { WantedClass } from "../steps/tool-state/patch.js";
import { factoryScopes, isShared } from "./ownership.js";
import { namesIn, type Scope, scopesOf, sourceOf } from "./reflection.js";

export interface ToolCode {
  execute?: unknown;
  /** The objects that contain the function. If one of them belongs to the process, so do the function's variables. */
  owners: unknown[];
}

const maxStampedMembers = 64;
const assigned = /([\p{ID_Continue}$]+)\s*(?:[\]}]?\s*[-+*/%&|^?]{0,2}=(?![=>])|\+\+|--)|(?:\+\+|--)\s*([\p{ID_Continue}$]+)/gu;

export class Captured {
  private readonly values: Variables = new Map();
  /** The variables that each function may assign, which must be read again each time. */
  private readonly assignable = new Map<object, string[]>();
  private readonly outer: Scope[];
  private readonly scopes: Scope[] = [];

  constructor(private readonly handler: object | undefined, private readonly tool: ToolCode) {
    const { execute, owners } = tool;
    this.outer = handler ? [...scopesOf(handler), ...factoryScopes(handler)] : [];
    if (typeof execute !== "function") return;
    if ([execute, ...owners].some(isShared)) this.scopes = scopesOf(execute);
    else this.follow(execute);
  }

  read(): Variables {
    for (const [closure, names] of this.assignable) {
      const scopes = names.length > 0 ? scopesOf(closure) : [];
      for (const name of names) this.values.set(name, scopes.find(({ variables }) => variables.has(name))?.variables.get(name));
    }
    return this.values;
  }

  /** Returns a summary of each variable of the process that both the handler and the tool use. */
  sharedStamps(context: unknown): Map<string, string> {
    const ofHandler = namesIn(this.handler);
    const ofTool = namesIn(this.tool.execute);
    const variables = [...variablesAround(this.handler)].filter(([name, value]) => ofHandler.has(name) && (ofTool.has(name) || (context && value === context)));
    return new Map(variables.filter(([name]) => !this.values.has(name)).map(([name, value]) => [name, stampOf(value)]));
  }

  /** Returns every value that the tool or the handler can name. */
  visible(): unknown[] {
    return [...this.scopes, ...this.outer].flatMap(({ variables }) => [...variables.values()]);
  }

  private follow(closure: object, scopes = scopesOf(closure)): void {
    if (this.assignable.has(closure)) return;
    const source = sourceOf(closure);
    const targets = targetsOf(source);
    const names: string[] = [];
    this.assignable.set(closure, names);
    this.scopes.push(...scopes);
    for (const name of namesIn(closure)) {
      const scope = scopes.find(({ variables }) => variables.has(name));
      if (!scope || scope.topLevel || this.outer.some((each) => isSame(each, scope))) continue;
      const value = scope.variables.get(name);
      if (isShared(value) && !targets.has(name)) continue;
      for (const inner of functionsOf(value)) this.followOwn(inner, scopes);
      if (typeof value === "function" || this.values.has(name)) continue;
      this.values.set(name, value);
      if (targets.has(name)) names.push(name);
    }
  }

  /** Follows a function of the application. The variables of a library's function, such as a limiter's queue, are not the task's data. */
  private followOwn(closure: object, callers: Scope[]): void {
    const scopes = scopesOf(closure);
    const sharesScope = scopes.some((scope) => [...callers, ...this.outer].some((each) => isSame(each, scope)));
    if (sharesScope || sourceOf(this.handler).includes(sourceOf(closure))) this.follow(closure, scopes);
  }
}

function targetsOf(source: string): Set<string> {
  return new Set([...source.matchAll(assigned)].map((match) => match[1] ?? match[2]));
}

/** Returns all variables that a function can name. With `isLocal`, it leaves out the top level of the file. */
export function variablesAround(closure: object | undefined, isLocal = false): Variables {
  const scopes = closure ? scopesOf(closure).filter(({ topLevel }) => !(isLocal && topLevel)) : [];
  return new Map(scopes.reverse().flatMap(({ variables }) => [...variables]));
}

function stampOf(value: unknown): string {
  const summary = (each: unknown): string => {
    if (each instanceof Map || each instanceof Set) return String(each.size);
    return Array.isArray(each) ? String(each.length) : Object(each) === each ? "" : String(each);
  };
  const parts = [summary(value)];
  const isLiteral = Object.getPrototypeOf(value ?? 0) === Object.prototype;
  for (const [, member] of isLiteral ? entriesOf(value) : []) if (parts.push(summary(member)) > maxStampedMembers) break;
  return parts.join();
}

/** Returns the function itself, or the methods of an object literal. */
function functionsOf(value: unknown): object[] {
  if (typeof value === "function") return [value];
  if (!value || Object.getPrototypeOf(value) !== Object.prototype || "continueWith" in Object(value)) return [];
  return Object.values(Object.getOwnPropertyDescriptors(value)).map((field) => field.value).filter((each) => typeof each === "function");
}

/** The inspector returns copies, so scopes have no identity. */
function isSame({ variables: a }: Scope, { variables: b }: Scope): boolean {
  return a.size > 0 && a.size === b.size && [...a].every(([name, value]) => b.has(name) && Object.is(b.get(name), value));
}

/** Returns the prototype of a saved instance's class, if the tool, the handler or the class of a neighbour can name it. */
export function findPrototype(wanted: WantedClass, neighbours: unknown[], captured: Captured): object | undefined {
  const find = (values: unknown[]): object | undefined => Object(values.find((each) => typeof each === "function" && each.name === wanted.name)).prototype;
  const classes = neighbours.filter((each) => each && isInstance(each)).map((each) => Object(each).constructor);
  const aroundClasses = (): unknown[] => classes.flatMap(scopesOf).flatMap(({ variables }) => [...variables.values()]);
  return wanted.private ? undefined : find([...classes, ...captured.visible()]) ?? find(aroundClasses());
}
