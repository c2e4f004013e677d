// Finds the variables that a tool has captured from its handler's run.
//
// A replay creates these variables again. Those at the top level of a file or around the handler belong to the process,
// which other tasks share, so they are neither saved nor restored.

import { type Scope, scopesOf, type Variables } from "./reflection.js";

export interface ToolCode {
  execute?: unknown;
  /** The objects that contain the function. If one of them belongs to the process, so do the function's variables. */
  owners: unknown[];
}

const sourceOf = (code: unknown): string => (typeof code === "function" ? Function.prototype.toString.call(code) : "");
const identifiers = /(?<![\p{ID_Continue}$]|[^.]\.)[\p{ID_Start}$_][\p{ID_Continue}$]*/gu;
const assigned = /([\p{ID_Continue}$]+)\s*(?:[\]}]?\s*[-+*/%&|^?]{0,2}=(?![=>])|\+\+|--)|(?:\+\+|--)\s*([\p{ID_Continue}$]+)/gu;
const waitCall = /\.(?:ask|sleep|signals?|first)\(/g;
const loggedOrQuoted = /\.(?:log|debug|info|warn|error)\([^;\n]*|"[^"\n]*"|'[^'\n]*'|\/\/.*|[{,]\s*\w+\s*:/g;

export class Captured {
  private readonly values: Variables = new Map();
  /** The variables that each function may assign, which must be read again each time. */
  private readonly assignable = new Map<object, string[]>();
  private readonly outer: Scope[];
  /** The objects in the variables around the handler, unless the handler has put them there. */
  private readonly ofProcess = new Set<unknown>();
  private readonly scopes: Scope[] = [];

  constructor(private readonly handler: object | undefined, { execute, owners }: ToolCode) {
    this.outer = handler ? scopesOf(handler) : [];
    if (typeof execute !== "function") return;
    const targets = targetsOf(sourceOf(handler));
    for (const [name, value] of this.outer.flatMap(({ variables }) => [...variables])) {
      if (Object(value) === value && !targets.has(name)) this.ofProcess.add(value);
    }
    const members = [...this.ofProcess].flatMap(membersOfAgent);
    if ([execute, ...owners].some((each) => this.ofProcess.has(each) || members.includes(each))) this.scopes = scopesOf(execute);
    else this.follow(execute);
  }

  read(): Variables {
    for (const [closure, names] of this.assignable) {
      const scopes = names.length > 0 ? scopesOf(closure) : [];
      for (const name of names) this.values.set(name, scopes.find(({ variables }) => variables.has(name))?.variables.get(name));
    }
    return this.values;
  }

  /** Returns whether the handler evidently uses the variable after its last wait, or in its result.
   * Other uses may be harmless, such as a log line or a step that has been saved. */
  isReadLater(name: string): boolean {
    const handler = sourceOf(this.handler);
    const [tool] = [...this.assignable].filter(([, names]) => names.includes(name)).map(([closure]) => sourceOf(closure));
    if (!tool || !handler.includes(tool)) return false;
    const rest = handler.slice(handler.indexOf(tool) + tool.length).replace(loggedOrQuoted, " ");
    const afterRun = rest.slice(Math.max(rest.indexOf("await "), 0));
    if (targetsOf(afterRun).has(name)) return false; // it may compute the value again
    const from = [...rest.matchAll(waitCall)].at(-1)?.index ?? rest.lastIndexOf("return ");
    const code = rest.slice(from).replace(/`[^`]*`/g, (template) => String(template.match(/\$\{[^}]*/g)));
    return from >= 0 && new Set(code.match(identifiers)).has(name);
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
    for (const name of new Set(source.match(identifiers))) {
      const scope = scopes.find(({ variables }) => variables.has(name));
      if (!scope || scope.topLevel || this.outer.some((each) => isSame(each, scope))) continue;
      const value = scope.variables.get(name);
      if (this.ofProcess.has(value)) continue;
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

function membersOfAgent(agent: unknown): unknown[] {
  return ["tools", "handoffs"].flatMap((name) => Object.getOwnPropertyDescriptor(agent, name)?.value ?? []);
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
