// Makes a replay of the OpenAI Agents SDK read the same history from a `Session`, and add no item to it twice.
//
// The steps `!session1`, `!session1~2`, … hold only the length and a digest of the history. A session that the handler
// creates is empty in a replay, and gets its items again. A persistent one already has them.

import type { AgentInputItem, Session } from "@openai/agents";
import { frameOf } from "../../core/current.js";
import { describe } from "../../core/error-text.js";
import type { Frame } from "../../steps/frame.js";
import { fingerprintOf } from "../../steps/identity.js";
import { adapterTries, perform } from "../common/calls.js";

/** In the order of their first use, because a session's own ID may be random. */
const wrappers = new WeakMap<Frame, Map<Session, Session>>();

export function durableSession(root: Frame, session: Session): Session {
  const frame = frameOf(root);
  const first = frame.journal.get(`${frame.prefix}model`);
  if (first && !Object(first.value).call) return session; // an older SDK has begun the task
  if ("runCompaction" in session) {
    frame.attempt.cluster.warnOnce("compacting session", "a replay adds its items to a compacting session again; if it is persistent, run the agent inside t.step");
    return session;
  }
  const known = wrappers.get(frame) ?? new Map<Session, Session>();
  wrappers.set(frame, known);
  if (!known.has(session)) known.set(session, new SessionSteps(frame, `!session${known.size + 1}`, session).proxy());
  return known.get(session) as Session;
}

class SessionSteps {
  constructor(private readonly frame: Frame, private readonly name: string, private readonly session: Session) {}

  proxy(): Session {
    return new Proxy(this.session, {
      get: (session, key) => {
        const member = Reflect.get(session, key);
        if (typeof member !== "function") return member;
        if (key === "getItems") return (...args: unknown[]) => this.read(args);
        if (key !== "addItems" && key !== "applyHistoryTransaction") return member.bind(session);
        return (...args: unknown[]) => this.write(() => member.apply(session, args), [undefined, ...args.slice(1)]);
      },
    });
  }

  private items(args: unknown[]): Promise<AgentInputItem[]> {
    return Reflect.apply(this.session.getItems, this.session, args);
  }

  /** Returns the history as it was in the first run, with its items if this is the first run. */
  private async mark(args: unknown[]): Promise<{ length: number; digest: string; items?: AgentInputItem[] }> {
    let items: AgentInputItem[] | undefined;
    const saved = await this.step(async () => {
      items = await this.items(args);
      return { length: items.length, digest: fingerprintOf(items) };
    });
    return { ...saved, items };
  }

  private async read(args: unknown[]): Promise<AgentInputItem[]> {
    const { length, digest, items = await this.items(args) } = await this.mark(args);
    return fingerprintOf(items.slice(0, length)) === digest ? items.slice(0, length) : items;
  }

  private async write(add: () => Promise<unknown>, readArgs: unknown[]): Promise<void> {
    const { digest, items } = await this.mark(readArgs);
    let tries = 0;
    const addIfMissing = async (): Promise<void> => {
      const isFirst = ++tries === 1 && items !== undefined;
      if (isFirst || fingerprintOf(await this.items(readArgs)) === digest) await add();
    };
    await this.step(addIfMissing);
    if (tries === 0) await addIfMissing();
  }

  private step<T>(run: () => Promise<T>): Promise<T> {
    const { frame, name } = this;
    const step = frame.claim(name, "adapter");
    frame.release(name);
    return perform(frame, step, {
      tries: adapterTries,
      mayDefer: () => false,
      needsReplay: () => false,
      wait: (error, backoff) => backoff.waitOut(frame.attempt.faultOf(error, step), describe(error)),
    }, run) as Promise<T>;
  }
}
