// Programs with their right results. Each runs on the current SDK and on the releases, of which `wrongIn` get another result.

import { setTimeout as timer } from "node:timers/promises";

export const beforeFormat7 = ["b5ab321a", "7b2c5663"];
export const releases = [...beforeFormat7, "fe046e8f", "356e1cfd"];
export const programs = [];

/** `declare` gets `app`, `task`, which declares another task, and `send`, which signals the running one. It returns the handler. */
const program = (name, want, wrongIn, declare) => programs.push({ name, want, wrongIn, declare });

const quick = { retryDelay: 1 };
const replay = (t) => t.sleep("replay", "2s");
const raise = (fields) => { throw Object.assign(new Error("no"), fields); };

function failsOnce(task) {
  let runs = 0;
  return task(() => (++runs === 1 ? raise() : `run ${runs}`), { retries: 0 });
}

// Submissions.

for (const [name, submit] of Object.entries({ submit: (job) => job.submit("q3"), submitMany: async (job) => (await job.submitMany(["q3"]))[0] })) {
  program(`a retry replaces a failed task of ${name}`, "run 2", ["7b2c5663"], ({ task }) => {
    const render = failsOnce(task);
    return async (t) => {
      const job = await submit(render);
      await t.step("note", () => 0);
      return job.result();
    };
  });
}

program("a retry replaces a failed task after an alert", "run 2", ["7b2c5663"], ({ task }) => {
  const render = failsOnce(task);
  return async (t) => (await render.submit()).result().catch(async (e) => {
    await t.step("alert", () => 0);
    throw e;
  });
});

program("a retry replaces a task that it has cancelled", "done", ["7b2c5663"], ({ task }) => {
  const render = task(() => "done");
  return async (t) => {
    const job = await render.submit(null, { delay: t.attempt === 1 ? "1h" : undefined });
    await t.step("note", () => 0);
    return t.attempt === 1 ? job.cancel().then(() => raise()) : job.result();
  };
});

program("a wait does not replace a task again", "run 2", beforeFormat7, ({ task }) => {
  const render = failsOnce(task);
  return async (t) => {
    const job = await render.submit();
    await t.step("note", () => 0);
    const result = await job.result();
    await replay(t);
    return result;
  };
});

program("a handled failure stays after a wait and a retry", "fallback", ["b5ab321a"], ({ task }) => {
  const render = failsOnce(task);
  return async (t) => {
    const result = await (await render.submit()).result().catch(() => t.step("fallback", () => "fallback"));
    await replay(t);
    return t.attempt === 1 ? raise() : result;
  };
});

program("a retry keeps a completed task", 1, ["b5ab321a"], ({ task }) => {
  let runs = 0;
  const count = task(() => ++runs);
  return async (t) => {
    const result = await (await count.submit()).result();
    await t.step("note", () => 0);
    return t.attempt === 1 ? raise() : result;
  };
});

// Signals.

const races = {
  "t.sleep": (t) => Promise.race([t.signal("reply"), t.sleep("pause", "1500ms")]),
  "a timer": (t) => Promise.race([t.signal("reply"), timer(600)]),
  "Promise.any": (t) => Promise.any([t.signal("reply"), t.sleep("pause", "1500ms")]),
  "a label": async (t) => (await Promise.race([t.signal("reply").then((reply) => ({ reply })), t.sleep("pause", "1500ms")]))?.reply,
};

for (const [name, race] of Object.entries(races)) {
  program(`a wait that has lost a race takes no signal: ${name}`, "yes", beforeFormat7, ({ send }) => async (t) => {
    for (let round = 0; round < 3; round++) {
      const reply = await race(t);
      if (reply) return reply;
      await t.step("remind", () => round === 0 && send(t, "reply", "yes"));
    }
    return "no reply";
  });
}

program("one wait takes part in several races", "yes", [], ({ send }) => async (t) => {
  const reply = t.signal("reply");
  await Promise.race([reply, t.sleep("first", 1)]);
  await t.step("remind", () => send(t, "reply", "yes"));
  return Promise.race([reply, t.sleep("second", "1h")]);
});

program("a loser that is awaited later keeps its signal", [1, 2], [], ({ send }) => async (t) => {
  const first = t.signal("n");
  await Promise.race([first, t.sleep("pause", 1)]);
  const second = t.signal("n");
  await t.step("send", () => send(t, "n", 1, 2));
  return [await first, await second];
});

program("concurrent races each get a signal", [1, 2], [], ({ send }) => async (t) => {
  const first = Promise.race([t.signal("n"), t.sleep("first", "1h")]);
  await t.step("between", () => 0);
  const second = Promise.race([t.signal("n"), t.sleep("second", "1h")]);
  await t.step("send", () => send(t, "n", 1, 2));
  return Promise.all([first, second]);
});

program("the callback of a loser gets its signal once", [true, [1], 2], [], ({ send }) => async (t) => {
  const inbox = [];
  const stored = t.signal("n").then((n) => inbox.push(n));
  await Promise.race([stored, t.sleep("pause", 1)]);
  await t.step("send", () => send(t, "n", 1, 2));
  return [stored instanceof Promise, inbox, await t.signal("n")];
});

for (const [name, callbackOf] of Object.entries({
  "returns a label": (seen) => (word) => (seen.push(word), "stored"),
  "assigns": (seen) => (word) => (seen[0] = word),
})) {
  for (const isEarly of [true, false]) {
    program(`a loser whose callback ${name} keeps a signal that comes ${isEarly ? "before" : "during"} the next wait`, [["a"], "b"], [], ({ send }) => async (t) => {
      const seen = [];
      await Promise.race([t.signal("word").then(callbackOf(seen)), t.sleep("pause", 1)]);
      const sent = t.step("send", () => send(t, "word", "a", "b"));
      if (isEarly) await sent;
      return Promise.all([seen, t.signal("word")]).finally(() => sent);
    });
  }
}

program("a labelled loser that is awaited last repeats no signal", [1, 2], [], ({ send }) => async (t) => {
  const first = t.signal("n").then((n) => ({ n }));
  await Promise.race([first, t.sleep("pause", 1)]);
  await t.step("send", () => send(t, "n", 1, 2));
  return [await t.signal("n"), (await first).n].sort();
});

// Suspensions.

program("a suspension runs neither catch nor finally", ["work", "finally", "cleanup"], [], () => {
  const seen = [];
  return async (t) => {
    try {
      await replay(t);
      await t.step("work", () => seen.push("work"));
    } catch {
      seen.push("catch");
    } finally {
      seen.push("finally");
      await t.step("cleanup", () => seen.push("cleanup"));
    }
    return seen;
  };
});

// Errors.

class BadRequestError extends Error {
  status = 400;
  code = "context_length_exceeded";
}

/** Returns the number of calls of a step whose error the handler catches. */
const callsOf = (fail, options) => () => {
  let calls = 0;
  return (t) => t.step("call", () => fail(++calls), { ...quick, ...options }).catch(() => calls);
};
const oversized = () => Promise.reject(new BadRequestError("too long"));

program("an oversized prompt is sent once", 1, beforeFormat7, callsOf(oversized));
program("a step's own retries apply to an oversized prompt", 2, [], callsOf(oversized, { retries: 1 }));
program("another status 400 is tried again", 3, [], callsOf(() => raise({ status: 400 })));
program("a caught database outage falls back at once without outageWait", 3, [], callsOf(() => raise({ severity: "FATAL", code: "57P03" })));

program("a StepError keeps its texts", ['step "call" failed: Error: too long', "Error: too long"], [], () => (t) => t.step("call", oversized, quick).catch((e) => [e.message, e.error]));
program("only the step's own timeout has the code timed_out", "", [], () => (t) => t.step("call", () => raise({ code: "timed_out" }), quick).catch((e) => e.code));

class Declined extends Error {
  toString = () => "CardError: declined";
}

for (const [name, error, want] of [
  ["a plain error", new Error("no"), ["Error", ""]],
  ["an error with its own text", new Declined(), ["CardError", ""]],
  ["a failed fetch", new TypeError("fetch failed", { cause: { code: "ECONNREFUSED" } }), ["TypeError", ""]],
  ["an aborted request", new DOMException("late", "TimeoutError"), ["TimeoutError", ""]],
]) {
  program(`errorName and code of ${name}`, want, [], () => (t) => t.step("call", () => Promise.reject(error), quick).catch((e) => [e.errorName, e.code]));
}

program("a replayed StepError has the original's fields", ["BadRequestError", 400, "context_length_exceeded"], beforeFormat7, () => async (t) => {
  const { errorName, status, code } = await t.step("call", oversized, quick).catch((e) => e);
  await replay(t);
  return [errorName, status, code];
});

program("a stream that is cut once completes", "ab", [], () => {
  let calls = 0;
  return (t) => t.stream("text", function* () {
    yield "a";
    yield ++calls === 1 ? raise({ code: "ECONNRESET" }) : "b";
  });
});

// Checkpoints.

/** Processes three items, and fails at the second one in the first attempt. */
const resumable = (t, name, done) => t.step(name, async () => {
  for (let i = t.checkpoint ?? 0; i < 3; i++) {
    if (i === 1 && t.attempt === 1) raise();
    done.push(name + i);
    await t.save(i + 1);
  }
}, quick);

program("a step resumes, and the handler reads its checkpoint", [["a0", "a1", "a2"], 3], [], () => {
  const done = [];
  return (t) => resumable(t, "a", done).then(() => [done, t.checkpoint]);
});

program("a step reads the handler's checkpoint", "cursor", [], () => (t) => t.save("cursor").then(() => t.step("read", () => t.checkpoint)));

program("steps pass a cursor on", [1, 2, 3], [], () => async (t) => {
  const advance = (name) => t.step(name, () => t.save((t.checkpoint ?? 0) + 1).then(() => t.checkpoint));
  const pages = [await advance("page"), await advance("page")];
  await replay(t);
  return [...pages, await advance("last")];
});

program("the stored checkpoint is the last state", 2, [], ({ app }) => async (t) => {
  await t.save(1);
  await t.step("write", () => t.save(2));
  return (await app.handle(t.id).status()).checkpoint.state;
});
