// Prints what the SDK's import, a declaration and a handler's run each change in this process. process.test.mjs runs it.

import { executionAsyncId } from "node:async_hooks";
import { hasSubscribers } from "node:diagnostics_channel";
import { builtinModules } from "node:module";
import process from "node:process";

const owners = new Map([["globalThis", globalThis], ["process", process]]);
for (const name of builtinModules.filter((name) => /^(async_hooks|child_process|events|fs|https?|module|net|timers|tls|worker_threads)$/.test(name))) {
  owners.set(name, (await import(`node:${name}`)).default);
}
for (const [name, owner] of [...owners]) {
  for (const key of Object.getOwnPropertyNames(owner).filter((key) => /^[A-Z][a-z]|^(JSON|URL|console|fetch|performance)$/.test(key))) {
    const member = owner[key]; // the first read replaces a lazy getter
    if (Object(member) !== member) continue;
    owners.set(`${name}.${key}`, member);
    if (member.prototype) owners.set(`${name}.${key}.prototype`, member.prototype);
  }
}

async function snapshot() {
  const state = new Map();
  for (const [name, owner] of owners) {
    for (const key of Reflect.ownKeys(owner)) {
      const { value, get } = Object.getOwnPropertyDescriptor(owner, key);
      state.set(`${name}.${String(key)}`, get ?? value);
    }
  }
  await null; // a promise's continuation has an ID only while async hooks are enabled
  state.set("async hooks", executionAsyncId() !== 0);
  state.set("child processes", hasSubscribers("child_process"));
  state.set("AI SDK errors", hasSubscribers("tracing:ai:telemetry:error"));
  state.set("listeners", process.eventNames().map((event) => `${String(event)} ${process.listenerCount(event)}`).join());
  state.set("timers", process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length);
  state.set("environment", JSON.stringify(process.env));
  return state;
}

const before = await snapshot();

async function changes() {
  const after = await snapshot();
  return [...new Set([...before.keys(), ...after.keys()])].filter((name) => !Object.is(before.get(name), after.get(name)));
}

const { App } = await import("../dist/index.js");
const { runTask } = await import("../dist/testing.js");
const imported = await changes();
const app = new App({ api: "http://quorate.invalid" });
const task = app.task("probe:process", remind);
const declared = await changes();
const keptRace = Promise.race.bind(Promise);

async function remind(t) {
  for (let round = 0; round < 3; round++) {
    if (await keptRace([t.signal("reply"), t.sleep("pause", "1h")])) return round;
  }
}

const run = await runTask(app, task, undefined, { within: "90m" });
await run.resume({ signals: { reply: ["yes"] } });
console.log(JSON.stringify({ imported, declared, ran: await changes(), round: run.result() }));
