// For random graphs of objects and random changes by tools, a replay restores the same values and the same identities.

import assert from "node:assert/strict";
import { test } from "node:test";
import { rootOf } from "../dist/adapters/common/calls.js";
import { callTool } from "../dist/adapters/common/tool-calls.js";
import { App } from "../dist/index.js";
import { declareState } from "../dist/steps/tool-state/named.js";
import { runTask } from "../dist/testing.js";

const twinItems = 417; // a shared item is changed in a list that has an equal one
const seeds = [twinItems, ...Array(Number(process.env.SEEDS ?? 40)).keys()];
const keys = ["a", "b", "c", "d"];

class Row {
  total() {}
}

/** Returns a function that draws an integer below its argument. */
function randomOf(seed) {
  let x = Math.imul(seed + 1, 0x9e3779b1);
  return (below) => {
    x = (Math.imul(x, 1664525) + 1013904223) >>> 0;
    return Math.floor(x / 2 ** 32 * below);
  };
}

function entriesOf(object) {
  return object instanceof Map || object instanceof Set ? [...object.entries()] : Object.entries(object).filter(([key]) => key !== "Row");
}

function objectsIn(root) {
  const found = new Set([root]);
  for (const object of found) for (const [, value] of entriesOf(object)) if (value && typeof value === "object") found.add(value);
  return [...found];
}

function put(container, value, random) {
  if (Array.isArray(container)) container.splice(random(container.length + 1), random(2), value);
  else if (container instanceof Set) container.add(value);
  else if (container instanceof Map) container.set(keys[random(keys.length)], value);
  else container[keys[random(keys.length)]] = value;
}

function remove(container, random) {
  const [key] = entriesOf(container)[random(entriesOf(container).length)] ?? [];
  if (Array.isArray(container)) container.splice(key, 1);
  else if (container instanceof Set || container instanceof Map) container.delete(key);
  else delete container[key];
}

function copyOf(object) {
  if (object instanceof Map || object instanceof Set || object instanceof Date) return new object.constructor(object);
  return Array.isArray(object) ? [...object] : Object.fromEntries(entriesOf(object));
}

/** Makes several changes. An object that one of them removes may return through a later one. */
function change(state, random, count) {
  const objects = objectsIn(state);
  const pick = (list) => list[random(list.length)];
  const remember = (object) => objects[objects.push(object) - 1];
  for (let i = 0; i < count; i++) {
    const container = pick(objects.filter((each) => !(each instanceof Date)));
    pick([
      () => put(container, random(5), random),
      () => put(container, pick(objects), random),
      () => put(container, remember(pick([{}, { a: random(2) }, [], new Map(), new Set(), new Row(), new Date(random(9))])), random),
      () => put(container, remember(pick([{}, []])), random),
      () => remove(container, random),
      () => Array.isArray(container) && container.reverse(),
      () => {
        const [key, value] = pick(entriesOf(container)) ?? [];
        if (!value || typeof value !== "object" || container instanceof Set) return;
        if (container instanceof Map) container.set(key, remember(copyOf(value)));
        else container[key] = remember(copyOf(value));
      },
    ])();
  }
}

/** Lists each object with its class, its members by number, and its position among those that the handler holds. */
function describeGraph(state, held) {
  const objects = objectsIn(state);
  const describe = (value) => (objects.includes(value) ? `#${objects.indexOf(value)}` : value);
  return objects.map((object) => [
    object.constructor.name, held.indexOf(object), object instanceof Date ? object.getTime() : entriesOf(object).map((entry) => entry.map(describe)),
  ]);
}

const use = (t, toolState, id, run) => callTool(rootOf(t), { id, input: null, tool: { name: id, toolState } }, async () => void run());

/** Each runs the tools, which a replay then reaches in another way. */
const placements = {
  "the handler": (t, state, tools) => tools(state),
  "a step"(t, state, tools) {
    declareState(state);
    return t.step("agent", () => tools(state));
  },
  "a map's item"(t, state, tools) {
    return t.map("agents", (item) => tools({ Row, data: item.state }), [{ state }], { identity: null });
  },
};

async function run(handler) {
  const warnings = [];
  const app = new App();
  const task = app.task("change:graph", (t) => {
    rootOf(t).attempt.cluster.warn = (text) => warnings.push(text); // the runner has no logger
    return handler(t);
  });
  return { result: (await runTask(app, task)).result(), warnings };
}

for (const [name, place] of Object.entries(placements)) {
  test(`a replay equals the first run, with tools in ${name}`, async () => {
    for (const seed of seeds) {
      const create = () => {
        const state = { Row };
        change(state, randomOf(seed), 25);
        return [state, objectsIn(state)];
      };
      const changes = [1, 2, 3, 4].map((turn) => (state) => change(state, randomOf(seed * 5 + turn + 1e6), 1 + (seed + turn) % 6));
      const [expected, expectedHeld] = create();
      for (const apply of changes) apply(expected);
      const outcome = await run(async (t) => {
        const [state, held] = create();
        await place(t, state, async (toolState) => {
          for (const [i, apply] of changes.entries()) await use(t, toolState, `t${i}`, () => apply(state));
        });
        await t.sleep("replay", "1h");
        return describeGraph(state, held);
      }).catch((error) => assert.fail(`seed ${seed}: ${error}`));
      assert.deepEqual(outcome.result, describeGraph(expected, expectedHeld), `seed ${seed}`);
      assert.deepEqual(outcome.warnings.filter((text) => !text.includes("without public fields")), [], `seed ${seed}`);
    }
  });
}

test("an object that a replay has loaded with another value is restored as a copy, with a warning", async () => {
  let loads = 0;
  const { result, warnings } = await run(async (t) => {
    const state = { offers: [{ price: ++loads }], selected: null };
    await use(t, state, "select", () => (state.selected = state.offers[0]));
    await t.sleep("replay", "1h");
    return state.selected;
  });
  assert.deepEqual(result, { price: 1 });
  assert.match(warnings.join(), /restores a copy; load that data in a step/);
});

test("a list that is replaced by a longer copy saves no graph", async () => {
  const app = new App();
  const { steps } = await runTask(app, app.task("change:list", async (t) => {
    const state = { rows: [{ id: 1 }] };
    await use(t, state, "add", () => (state.rows = [...state.rows, { id: 2 }]));
  }));
  const [{ named }] = steps.find(({ name }) => name === "tool/add").value.changes;
  assert.deepEqual([named.patches.length, named.graph], [1, undefined]);
});

for (const [count, isShared] of [[3, true], [10, false]]) {
  test(`a replay restores ${count} documents of 1 MB that refer to their owner`, async () => {
    const { result, warnings } = await run(async (t) => {
      const state = { user: { name: "ann" }, documents: [] };
      for (let n = 0; n < count; n++) await use(t, state, `load${n}`, () => state.documents.push({ owner: state.user, text: String(n).repeat(1e6) }));
      await t.sleep("replay", "1h");
      return state.documents.map(({ owner, text }) => [text.length, owner.name, owner === state.user]);
    });
    assert.deepEqual(result, Array(count).fill([1e6, "ann", isShared]));
    assert.deepEqual(warnings.map((text) => text.includes("every reference as a copy")), isShared ? [] : [true]);
  });
}
