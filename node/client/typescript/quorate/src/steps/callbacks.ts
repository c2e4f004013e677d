// t.callback. Its step saves the URL in an inner step before the function runs, so every try and every replay passes the
// same one. The whole URL is saved, because an effect's input must not change with a worker's publicUrl.

import type { Identified, StepOptions } from "../core/step-types.js";
import type { Frame } from "./frame.js";
import { differs } from "./names.js";
import { privateMembers } from "./private-values.js";
import { argument, claimValue, named, perform, requireFunction, saveValue, triesOf, valueOf } from "./steps.js";

/** The inner step, in which the node looks for the ticket. */
export const callbackStep = "!callback";
const remedy = "the address at which other services reach the nodes, such as https://hooks.example.com, without a query or a password";
const publicUrlPattern = /^https?:\/\/[^\s/?#@:][^\s/?#@]*(\/[^\s?#]*)?$/;

export interface SavedCallback {
  ticket: string;
  url: string;
  signal: string;
}

/** Checks the app's option. Only a callback checks the variable, which must not stop a program that has none. */
export function checkedPublicUrl(url: unknown): string {
  if (typeof url !== "string" || !publicUrlPattern.test(url)) {
    throw new TypeError(`publicUrl is ${JSON.stringify(url)}; use ${remedy}`);
  }
  return url;
}

export function callback(frame: Frame, name: string, run: (url: string) => unknown, options: StepOptions & Identified = {}): Promise<string> {
  return named(frame, name, async () => {
    const full = claimValue(frame, name, options?.identity);
    const tries = argument(frame, full, () => (requireFunction(run), triesOf(frame, options, "identity")));
    const outcome = await perform(frame, full, tries, {
      kind: "value",
      code: { run },
      async compute(inner) {
        const { url, signal } = await savedCallback(inner, full);
        inner.expiry?.throwIfAborted();
        await run(url); // its result may echo the URL
        return signal;
      },
      store: (signal, took, tried) => saveValue(frame, full, signal, took, { tried }),
    });
    if (outcome.state === "done" && !frame.journal.get(`${full}/${callbackStep}`)) throw frame.journal.mismatch(differs(full, "without a callback"));
    return valueOf<string>(frame, outcome);
  });
}

function savedCallback(inner: Frame, step: string): Promise<SavedCallback> {
  return named(inner, callbackStep, async () => {
    const { journal } = inner;
    const name = inner.claim(callbackStep);
    const saved = journal.kept(name, "value") ?? await saveValue(inner, name, await create(inner, step), 0);
    await journal.turn(saved);
    await journal.ready();
    return saved.value as SavedCallback;
  });
}

async function create({ attempt, journal }: Frame, step: string): Promise<object> {
  const { cluster, path, claim, stopping } = attempt;
  const base = attempt.extensions?.publicUrl?.replace(/\/+$/, "") ?? "";
  if (!publicUrlPattern.test(base)) throw journal.fail(`callback "${step}" needs a valid URL; set the app's publicUrl or QUORATE_PUBLIC_URL to ${remedy}`);
  const request = { body: { ...claim, name: step }, patienceMs: Infinity, signal: stopping };
  const { ticket, signal } = await cluster.call<Omit<SavedCallback, "url">>("POST", `${path}/callbacks`, request).catch((e: unknown) => {
    throw journal.rejection(step, e);
  });
  return { ticket, url: `${base}/v1/callback?ticket=${ticket}`, signal, [privateMembers]: ["ticket", "url"] };
}
