// Instances of classes in a step's value, which come back as plain JSON outside strict mode.
//
// JSON drops an instance's getters, so a handler that read one would go on with undefined. Their names are therefore saved
// as the step NAME/!getters, once for all repeats and items of a name, and every run fails if it reads one of them.

import type { Step } from "../core/step-types.js";
import { type Frame, maxNameBytes } from "./frame.js";
import { familyOf, gettersSuffix } from "./history.js";

const maxShapes = 32; // in one record
const remedy = "return the fields that you need from the step's function, or restore the instance with the parse option";

/** An instance's class, the keys that JSON keeps, and the getters that it drops. */
interface Shape {
  class: string;
  keys: string;
  getters: string[];
}

const gettersByPrototype = new WeakMap<object, string[]>();

const classOf = (instance: object): string => Object.getPrototypeOf(instance).constructor?.name || "a class";

function gettersOf(prototype: object | null): string[] {
  if (!prototype || !Object.getPrototypeOf(prototype)) return [];
  let names = gettersByPrototype.get(prototype);
  if (!names) {
    const own = Object.entries(Object.getOwnPropertyDescriptors(prototype)).flatMap(([name, { get }]) => (get && name !== "then" ? name : []));
    names = [...new Set([...own, ...gettersOf(Object.getPrototypeOf(prototype))])];
    gettersByPrototype.set(prototype, names);
  }
  return names;
}

/** It calls no inherited getter, because that may throw or consume a stream. */
function shapeOf(instance: object): Shape | undefined {
  const getters = "toJSON" in instance ? [] : gettersOf(Object.getPrototypeOf(instance)).filter((name) => !Object.hasOwn(instance, name));
  if (getters.length === 0) return undefined;
  const kept = Object.entries(instance).filter(([, value]) => value !== undefined && typeof value !== "function");
  return { class: classOf(instance), keys: kept.map(([key]) => key).sort().join(), getters };
}

/** Warns that the instances lose their classes. Returns the request that saves their getters, unless those are known. */
export function noteInstances(frame: Frame, step: string, instances: object[]): string[] {
  const { attempt, journal: { history } } = frame;
  const { lease } = attempt;
  attempt.cluster.warnOnce(`instance ${lease.action}:${lease.target} ${familyOf(step)}`,
    `step "${step}" of task ${lease.task_id} returns an instance of ${classOf(instances[0])}, which comes back as plain JSON; ${remedy}`);
  const known = history.shapesOf(step) as Shape[];
  const added: Shape[] = [];
  for (const instance of instances) {
    const shape = shapeOf(instance);
    if (!shape || added.length === maxShapes || known.some((other) => other.class === shape.class && other.keys === shape.keys)) continue;
    known.push(shape);
    added.push(shape);
  }
  const name = step + gettersSuffix;
  return added.length > 0 && Buffer.byteLength(name) <= maxNameBytes ? [JSON.stringify({ name, value: added })] : [];
}

/** Makes the dropped getters in the step's value fail the task. They are not enumerable, so the value still is JSON. */
export function guardGetters({ journal }: Frame, step: Step): void {
  const shapes = journal.history.shapesOf(step.name) as Shape[];
  const pending = shapes.length > 0 ? [step.value] : [];
  for (const value of pending) {
    if (typeof value !== "object" || value === null) continue;
    for (const field of Object.values(value)) pending.push(field);
    const keys = Array.isArray(value) ? undefined : Object.keys(value).sort().join();
    const shape = shapes.find((each) => each.keys === keys);
    for (const name of shape?.getters.filter((each) => !(each in value)) ?? []) {
      Object.defineProperty(value, name, {
        configurable: true,
        get() {
          throw journal.fail(`invalid_value: the handler reads "${name}" of the value of step "${step.name}", but JSON drops that getter of ${shape?.class}; ${remedy}`);
        },
        set(own: unknown) {
          Object.defineProperty(this, name, { value: own, configurable: true, enumerable: true, writable: true });
        },
      });
    }
  }
}
