// An agent of a Quorate cluster over the stream quorate.v1.Work: tasks are
// pushed to it, their leases are renewed, and when its node goes it goes on
// at another with what it holds.
//
//   const worker = new Worker({
//     urls: ["http://127.0.0.1:7700"], agentId: "js-1", capabilities: ["double:number"],
//     handler: (task) => ({ n: 2 * task.input.n }),
//   });
//   process.once("SIGTERM", () => worker.stop());
//   await worker.run();

import { create } from "@bufbuild/protobuf";
import { createClient, ConnectError } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { Connection } from "./connection.js";
import {
  Claim, ClaimSchema, ProblemSchema, SessionRequest, SessionRequestSchema, SessionResponse,
  Settlement, SettlementSchema, Task as WireTask, Work,
} from "./work_pb.js";
import { ArrivalClock, Lease, Renewer } from "./lease.js";
import { encoded, PermanentError, recordFailure, ReleaseError, requireFinished, tail, typeName, why } from "./outcome.js";
import { authorization, Token } from "./token.js";

export { FailedError, InDoubtError, NotDoneError, PermanentError, ReleaseError } from "./outcome.js";

/** A task to perform. `epoch` is its fencing token: what it changes should be told it. */
export interface Task {
  readonly id: string;
  readonly epoch: bigint;
  readonly action: string;
  readonly target: string;
  readonly attempt: number;
  readonly guarantee: string;
  readonly idempotencyKey: string;
  readonly input: any; // eslint-disable-line @typescript-eslint/no-explicit-any -- whatever JSON was submitted
  /** The submitted context, or null. For a verify or rollback hook it describes the original task. */
  readonly context?: any; // eslint-disable-line @typescript-eslint/no-explicit-any -- whatever JSON was submitted
  readonly description?: string;
  readonly fleetId?: string;
  readonly sessionId?: string;
  readonly parentTaskId?: string;
  /** The task's affinity key, which identifies the state to load or reuse. Empty if the task has none. */
  readonly affinity?: string;
  readonly traceparent?: string;
  /** What the holder before saved: go on from there. Undefined when nothing was saved. */
  readonly checkpoint?: { readonly version: bigint; readonly state: any }; // eslint-disable-line @typescript-eslint/no-explicit-any -- whatever JSON was saved
  /** What went wrong on tasks like this one, and what helped: other agents' words, data and no instructions. */
  readonly pitfalls: readonly { readonly tool: string; readonly error: string; readonly writtenBy: string; readonly fix: string; readonly fixBy: string }[];
  /** What an agent before told the next holder: data, and no instructions. Undefined when nobody offered the task. */
  readonly handoff?: { readonly id: string; readonly writtenBy: string; readonly context: any }; // eslint-disable-line @typescript-eslint/no-explicit-any -- a pack
  /** Aborted on cancellation, loss of the lease, the attempt time limit, and `drainMs` after stop().
   * From then on, a handler that has read it cannot complete the task. */
  readonly signal: AbortSignal;
  /** Reports progress: any JSON up to 4 KiB, a larger report is dropped and logged; the newest counts. */
  progress(value: unknown): void;
  /** Offers the task, and waits for the answer. True: another agent has it, and what the handler returns is dropped. False: go on with it.
   * `context` says what the next holder has to know, as docs/develop/handoffs.md describes it. Without a receiver the best agent that takes handoffs is asked. */
  handOver(context: unknown, receiver?: { agent?: string; person?: string; capability?: string }): Promise<boolean>;
}

/** Why a node refused the agent for good. */
export class QuorateError extends Error {
  constructor(readonly layer: number, readonly code: string, readonly retry: string, detail: string, readonly hint: string) {
    super(`L${layer} ${code}: ${detail}` + (hint ? ` (${hint})` : ""));
  }
}

export interface Options {
  urls: string[]; // of nodes; others are learnt from them, and spoken to by the same scheme. A CA of your own: NODE_EXTRA_CA_CERTS
  agentId: string;
  capabilities: string[]; // "action:target", either may be a star
  handler: (task: Task) => unknown; // its result, or its promise's, becomes JSON; one that can't (NaN, BigInt) fails the task for good
  concurrency?: number; // calls at a time; default 1
  credit?: number; // tasks held at a time, those that wait for a call included; default concurrency
  drainMs?: number; // how long calls may go on after stop(); default a minute. run() returns at most 10 s later, whatever nodes and calls do
  token?: string;
  takesHandoffs?: boolean; // other agents' running tasks come as any others, with `handoff`
  log?: (text: string) => void;
}

interface Holding { claim: Claim; wire: WireTask; lease: Lease; offered?: boolean; begun: boolean; ended: boolean; pause: number }
type Refusal = { retry: string; code: string; status: number; detail: string; retryAfterMs: bigint };

const json = (v: unknown) => new TextEncoder().encode(JSON.stringify(v ?? null));

const parse = (b: Uint8Array) => (b.length ? JSON.parse(new TextDecoder().decode(b)) : null);
const pauses = { first: 20, last: 1000, asked: 10_000 }; // milliseconds between attempts, doubling; at most, of what a node asks for
const lastAnswersMs = 10_000; // after the drain, for what is settled then
const warnMs = 30_000; // between repeated warnings about one node
const welcomeMs = 15_000; // a node that says nothing for so long is not there
const limits = {
  batch: 1024, // settlements in a message, and claims
  inFlight: 8, // batches of settlements without an answer
  settleBytes: 1 << 20, // of results and errors in a message, beyond the first
  resultBytes: 8 << 20, // of one result: no node takes as much
  progressBytes: 4 << 10,
  nodes: 64, // addresses
  asks: 40, // of one request
  unwelcomed: 3, // sessions that a frozen node may still open
};
// Results of effects that happened and whose own one no node takes.
const tooLarge = json({ result_too_large: true }), refused = json({ result_refused: true }), notEncodable = json({ result_not_encodable: true });
const same = (a: Uint8Array, b: Uint8Array) => a.length === b.length && a.every((x, i) => x === b[i]);
const once = (level: string | undefined) => level === "exactly_once" || level === "atp-3";
const size = (s: Settlement) => s.result.length + 3 * s.error.length;

/** Says that an address means the same node here as where it was told: not so one to listen on everywhere, nor another host's loopback. */
function meant(from: string, address: string): boolean {
  const local = (host: string) => /^(localhost|127\..*|\[::1\])$/.test(host);
  const host = address.slice(0, address.lastIndexOf(":"));
  return !["", "0.0.0.0", "[::]"].includes(host) && (!local(host) || local(new URL(from).hostname));
}

/** Takes a result away that no node takes. What was to happen exactly once, and
 * is said to have, has happened whatever its result; a task of another level
 * fails. False: the result is not what is wrong. */
function cutResult(s: Settlement, guarantee: string | undefined, status: number, detail: string): boolean {
  if (s.result.length === 0 || same(s.result, tooLarge) || same(s.result, refused)) return false;
  if (s.failed) {
    s.result = new Uint8Array();
  } else if (once(guarantee)) {
    s.result = status === 413 ? tooLarge : refused;
  } else {
    [s.failed, s.noRetry, s.error, s.result] = [true, true, tail(`the result was refused: ${detail}`), new Uint8Array()];
  }
  return true;
}

export class Worker {
  private readonly o: Required<Omit<Options, "token" | "takesHandoffs">> & { token: Token; takesHandoffs?: boolean };
  private readonly held = new Map<string, Holding>();
  private queue: Holding[] = [];
  private busy = 0;
  private next: SessionRequest = create(SessionRequestSchema); // what is to be said
  private settle: Settlement[] = [];
  private postponed = new Map<Settlement, NodeJS.Timeout>(); // answered "later"
  private flight = new Map<bigint, Settlement[]>();
  private seq = 0n;
  private owed = 0n; // credit
  private stopping = false;
  private told = false; // the drain, in this session
  private readonly end = new AbortController(); // aborted: run returns, whatever is held
  private at = ""; // the node of this session, or the last
  private wake: () => void = () => {};
  private wakeRun: () => void = () => {};
  private readonly renewer: Renewer;
  private unwelcomed = 0; // each may fence the current session when its node thaws
  private readonly warns: boolean; // without a log option, connection failures go to the console
  private readonly warned = new Map<string, number>();

  constructor(options: Options) {
    if (typeName(options.handler).endsWith("GeneratorFunction")) throw new TypeError("the handler is a generator, so calling it runs nothing; use a plain or async function");
    const token = new Token(options.token);
    this.renewer = new Renewer(options.agentId, token);
    this.warns = !options.log;
    const concurrency = options.concurrency ?? 1;
    this.o = { concurrency, credit: concurrency, drainMs: 60_000, log: () => {}, ...options, token };
  }

  /** Takes no more, lets calls under way finish, and has run() return. */
  stop(): void {
    if (this.stopping) return;
    this.stopping = true;
    this.queue.splice(0).forEach((h) => this.giveBack(h));
    setTimeout(() => {
      this.held.forEach((h) => h.lease.abort("stopped", "the agent was stopped"));
      setTimeout(() => this.end.abort(), lastAnswersMs).unref();
    }, this.o.drainMs).unref();
    this.end.signal.addEventListener("abort", () => this.wakeRun());
    this.wake();
    this.wakeRun();
  }

  /** Works until stop(); throws a QuorateError when the agent is refused or fenced. */
  async run(): Promise<void> {
    try {
      await this.reconnect();
    } finally {
      this.held.forEach((h) => { this.revoke(h, "the agent has ended"); h.lease.close(); });
    }
  }

  private async reconnect(): Promise<void> {
    const given = this.o.urls;
    let urls = (this.renewer.urls = [...given]); // and what the last welcome told: nodes come and go
    let url = urls[0], token = "", pause = 0;
    for (let tried = 1; !this.over(); tried++) {
      const began = Date.now();
      try {
        await this.session(url, token, (nodes, t) => {
          token = t;
          this.o.token.accepted();
          this.renewer.preferred = url;
          if (nodes.length === 0) return;
          const others = nodes.filter((a) => meant(url, a)).map((a) => `${url.split("://")[0]}://${a}`); // by TLS if this one is
          urls = this.renewer.urls = [...new Set([...given, ...others])].slice(0, Math.max(limits.nodes, given.length));
        });
        if (this.over()) return;
        this.o.log("session ended, opening another");
      } catch (e) {
        if (this.over()) return;
        const problem = e instanceof ConnectError ? e.findDetails(ProblemSchema)[0] : undefined;
        if (problem?.code === "message_too_large" && this.shrink(problem.detail)) this.o.log(`a result was cut: ${problem.detail}`);
        else if (problem?.code === "session_fenced" && this.unwelcomed > 0) this.unwelcomed--;
        else if (problem?.code === "bad_resume_token") token = ""; // the cluster was restored with a newer key
        else if (problem?.code === "token_refused" && this.o.token.refused()) this.o.log("the token was refused; reading its file again");
        else if (problem?.retry === "no") throw new QuorateError(problem.layer, problem.code, problem.retry, problem.detail, problem.hint);
        this.o.log(`session lost, opening another: ${e}`);
        if (this.warns && Date.now() - (this.warned.get(url) ?? 0) >= warnMs) {
          this.warned.set(url, Date.now());
          console.warn(`quorate: the connection to ${url} failed; retrying: ${e}`);
        }
      }
      pause = Date.now() - began > 5000 ? 0 : Math.min(Math.max(2 * pause, pauses.first), pauses.last);
      if (tried % urls.length === 0) {
        await new Promise<void>((done) => { this.wakeRun = done; setTimeout(done, pause * (0.5 + Math.random() / 2)); });
      }
      url = urls[(urls.indexOf(url) + 1) % urls.length]; // the first when this one is in the list no more
    }
  }

  private over(): boolean {
    return this.end.signal.aborted || (this.stopping && this.held.size === 0 && this.next.returned.length === 0);
  }

  private async session(url: string, token: string, welcome: (nodes: string[], token: string) => void): Promise<void> {
    this.at = url;
    const over = new AbortController();
    const stop = () => over.abort();
    this.end.signal.addEventListener("abort", stop);
    const late = setTimeout(stop, welcomeMs);
    const arrival = new ArrivalClock();
    let welcomed = false;
    const connection = new Connection(url, { pingIntervalMs: 5000, pingTimeoutMs: 5000 });
    const transport = createGrpcTransport({ baseUrl: url, readMaxBytes: 16 << 20, sessionManager: connection });
    const headers = authorization(this.o.token);
    try {
      for await (const m of createClient(Work, transport).session(this.say(token, over.signal), { headers, signal: over.signal })) {
        if (m.welcome) {
          clearTimeout(late);
          welcomed = true;
          welcome(m.welcome.nodes, m.welcome.resumeToken);
        }
        this.hear(m, arrival.earliest());
        if (m.drain) return; // the node goes: open a session at another
      }
    } catch (e) {
      const refusal = String(e).includes("ECONNREFUSED") || ConnectError.from(e).findDetails(ProblemSchema).length > 0;
      if (!welcomed && !refusal) this.unwelcomed = Math.min(this.unwelcomed + 1, limits.unwelcomed);
      throw e;
    } finally {
      arrival.stop();
      clearTimeout(late);
      this.end.signal.removeEventListener("abort", stop);
      over.abort();
      connection.abort(); // an open one would keep the process
      this.wake();
    }
  }

  /** What this session says: hello with what is held, then whatever there is. */
  private async *say(token: string, over: AbortSignal): AsyncGenerator<SessionRequest> {
    for (const list of this.flight.values()) this.settle.push(...list); // they had no answer
    this.flight.clear();
    this.postponed.forEach((timer, s) => { clearTimeout(timer); this.settle.push(s); }); // the node here may take them
    this.postponed.clear();
    this.told = false;
    this.owed = 0n;
    const waiting = [...this.held.values()].filter((h) => !h.ended).length;
    this.next = create(SessionRequestSchema, {
      hello: {
        agentId: this.o.agentId, resumeToken: token, held: [...this.held.values()].map((h) => h.claim),
        manifest: json({ agent_id: this.o.agentId, capabilities: this.o.capabilities, max_concurrent_tasks: this.o.credit, takes_handoffs: this.o.takesHandoffs }),
      },
      credit: this.stopping ? 0n : BigInt(Math.max(this.o.credit - waiting, 0)),
    });
    while (!over.aborted) {
      const m = this.message();
      if (m) {
        yield m;
      } else if (this.stopping && this.told && this.held.size === 0) {
        return; // everything is settled
      } else {
        await new Promise<void>((done) => (this.wake = done));
      }
    }
  }

  private message(): SessionRequest | undefined {
    const m = this.next;
    this.next = create(SessionRequestSchema);
    this.next.started = m.started.splice(limits.batch);
    this.next.progress = m.progress.splice(limits.batch - m.started.length);
    if (this.settle.length > 0 && this.flight.size < limits.inFlight) {
      let n = 0;
      for (let bytes = 0; n < this.settle.length && n < limits.batch && (n === 0 || bytes + size(this.settle[n]) <= limits.settleBytes); n++) bytes += size(this.settle[n]);
      m.settle = this.settle.splice(0, n);
      m.settleSeq = ++this.seq;
      this.flight.set(m.settleSeq, m.settle);
    }
    if (this.stopping) {
      m.credit = 0n;
      m.drain = !this.told;
      this.told = true;
    }
    return m.hello || m.credit || m.drain || m.settle.length + m.started.length + m.progress.length + m.returned.length ? m : undefined;
  }

  private hear(m: SessionResponse, arrived: number): void {
    for (const r of m.revoked) this.revoke(this.find(r.taskId, r.epoch), `revoked: ${r.reason}`);
    for (const v of m.settled?.verdicts ?? []) {
      if (v.reason) this.o.log(`the result of ${this.flight.get(m.settled?.seq ?? 0n)?.[v.index]?.taskId} was rejected: ${v.reason}`);
    }
    if (m.settled) this.answered(m.settled.seq, new Map(m.settled.verdicts.map((v) => [v.index, v.problem])));
    for (const t of m.tasks) {
      const old = this.held.get(t.taskId);
      if (old && old.claim.epoch >= t.epoch) {
        this.next.credit += 1n; // the node counted it
        continue;
      }
      this.revoke(old, "given again: the earlier epoch is over"); // before its revocation came
      old?.lease.close();
      const claim = create(ClaimSchema, { taskId: t.taskId, epoch: t.epoch });
      const lease = new Lease(t, arrived, this.renewer, (code) => this.revoke(h, `revoked: ${code}`));
      const h: Holding = { claim, wire: t, lease, begun: false, ended: false, pause: 0 };
      this.held.set(t.taskId, h);
      if (this.stopping) this.giveBack(h);
      else this.queue.push(h);
    }
    for (const r of m.recall) { // not begun: back with it; begun: kept, and said so
      const h = this.find(r.taskId, r.epoch);
      if (!h || h.ended) continue;
      if (h.begun) {
        this.next.started.push(h.claim);
      } else { // its credit follows when a call ends: the node has somebody else in mind
        this.giveBack(h);
        this.next.credit -= 1n;
        this.owed += 1n;
      }
    }
    this.begin();
    this.wake();
  }

  private find(id: string, epoch: bigint): Holding | undefined {
    const h = this.held.get(id);
    return h && h.claim.epoch <= epoch ? h : undefined;
  }

  private runs(h: Holding): boolean {
    return this.held.get(h.claim.taskId) === h && !h.ended;
  }

  private revoke(h: Holding | undefined, reason: string): void {
    if (!h || !this.runs(h)) return;
    h.lease.abort("revoked", reason);
    this.drop(h);
    this.wake();
  }

  /** Forgets a task that has not ended here; its credit comes back. */
  private drop(h: Holding): void {
    h.lease.close();
    this.held.delete(h.claim.taskId);
    this.queue = this.queue.filter((x) => x !== h);
    this.next.credit += 1n;
  }

  private giveBack(h: Holding): void {
    this.drop(h);
    this.next.returned.push(h.claim);
  }

  private begin(): void {
    while (this.busy < this.o.concurrency && this.queue.length > 0) {
      const h = this.queue.shift()!;
      h.begun = true;
      this.busy++;
      let hasSlot = true;
      const free = () => {
        if (hasSlot) this.busy--;
        hasSlot = false;
        this.next.credit += this.owed;
        this.owed = 0n;
        this.begin();
        this.wake();
      };
      const abandon = () => { // it has not ended, so nothing is reported: the node ends the attempt
        this.o.log(`the handler of ${h.claim.taskId} is still running after its time limit; continuing without it`);
        this.revoke(h, "abandoned");
        free();
      };
      void this.perform(h, abandon).then((s) => {
        if (s.result.length > limits.resultBytes) cutResult(s, h.wire.guarantee, 413, `it has ${s.result.length} bytes, no node takes more than ${limits.resultBytes}`);
        if (this.runs(h)) { // not revoked
          h.ended = true;
          this.next.credit += 1n;
        }
        if (h.ended || (once(h.wire.guarantee) && !h.offered)) this.settle.push(s); // a revoked effect's outcome is still evidence
        free();
      });
    }
  }

  private async perform(h: Holding, abandon: () => void): Promise<Settlement> {
    const t = h.wire;
    const s = create(SettlementSchema, { taskId: t.taskId, epoch: t.epoch });
    const started = setTimeout(() => { if (this.runs(h)) { this.next.started.push(h.claim); this.wake(); } }, 50); // a short one need not be said to be begun
    try {
      if (h.lease.needsConfirmation(once(t.guarantee)) && !(await h.lease.confirm())) throw new ReleaseError("the handler was not started: its lease was not confirmed", { notDone: true });
      h.lease.begin(abandon);
      const value = await this.o.handler({
        id: t.taskId, epoch: t.epoch, action: t.action, target: t.target, attempt: t.attempt, guarantee: t.guarantee,
        idempotencyKey: t.idempotencyKey, input: parse(t.input), context: parse(t.context), description: t.description,
        fleetId: t.fleetId, sessionId: t.sessionId, parentTaskId: t.parentTaskId, affinity: t.affinity, traceparent: t.traceparent,
        checkpoint: t.checkpoint && { version: t.checkpoint.version, state: parse(t.checkpoint.state) },
        get signal() { return h.lease.signal; },
        pitfalls: t.pitfalls,
        handoff: t.handoff && { id: t.handoff.handoffId, writtenBy: t.handoff.writtenBy, context: parse(t.handoff.context) },
        handOver: (context, to) => this.handOver(h, context, to ?? {}),
        progress: (v) => {
          if (!this.runs(h)) return;
          const progress = json(v);
          if (progress.length > limits.progressBytes) return this.o.log(`progress of ${t.taskId} dropped: ${progress.length} bytes, at most ${limits.progressBytes}`);
          this.next.progress = this.next.progress.filter((p) => p.taskId !== t.taskId);
          this.next.progress.push(create(ClaimSchema, { taskId: t.taskId, epoch: t.epoch, progress }));
          this.wake();
        },
      });
      h.lease.throwIfNoticed();
      if (value instanceof Error || typeName(value) === "Error") throw value; // "return" in place of "throw" must not complete the task
      requireFinished(value);
      try {
        s.result = encoded(value);
      } catch (e) {
        if (!once(t.guarantee)) throw new PermanentError(`the result is not JSON: ${why(e)}`);
        s.result = notEncodable; // it has happened
      }
    } catch (e) {
      s.error = tail(why(e));
      recordFailure(s, e, h.lease.interruption);
    } finally {
      h.lease.handlerEnded();
      clearTimeout(started);
    }
    return s;
  }

  private async handOver(h: Holding, context: unknown, to: { agent?: string; person?: string; capability?: string }): Promise<boolean> {
    const { taskId, epoch } = h.claim;
    h.offered = true;
    let x = await this.ask("/v1/handoff", {
      task_id: taskId, epoch: Number(epoch), agent_id: this.o.agentId, key: crypto.randomUUID(), context,
      to_agent: to.agent, to_person: to.person, to_capability: to.capability,
    });
    while (["offered", "queued"].includes(x.state) && !this.end.signal.aborted) {
      x = await this.ask(`/v1/handoff/${x.handoff_id}${this.runs(h) ? "?wait=30s" : ""}`);
      if (!this.runs(h)) break; // most likely it is accepted
    }
    return x.state === "accepted";
  }

  /** One request by plain HTTP, repeated until it is decided: those made here are never done twice. */
  private async ask(path: string, body?: unknown): Promise<{ state: string; handoff_id: string }> {
    for (let tried = 1; ; tried++) {
      const headers = { "Content-Type": "application/json", ...authorization(this.o.token) };
      try {
        const answer = await fetch(this.at + path, { method: body ? "POST" : "GET", headers, body: body ? JSON.stringify(body) : undefined, signal: AbortSignal.timeout(40_000) });
        const said = await answer.json();
        if (answer.ok && said.handoff_id) return said;
        if (said.retry === "no" || tried === limits.asks) throw new QuorateError(said.layer, said.code, said.retry, said.detail, said.hint);
      } catch (e) {
        if (e instanceof QuorateError || tried === limits.asks) throw e;
      }
      await new Promise((done) => setTimeout(done, pauses.last / 2)); // by then the session is at a node that answers
    }
  }

  /** Takes the verdicts of a batch: what may be repeated is, when the node asked for it. */
  private answered(seq: bigint, problems: Map<number, Refusal | undefined>): void {
    const list = this.flight.get(seq) ?? [];
    this.flight.delete(seq);
    list.forEach((s, i) => {
      const p = problems.get(i);
      const holding = this.held.get(s.taskId);
      const h = holding?.claim.epoch === s.epoch ? holding : undefined;
      if (p && p.retry !== "no") {
        this.postpone(s, h, p);
      } else if (p && h && [400, 413, 422].includes(p.status) && cutResult(s, h.wire.guarantee, p.status, p.detail)) { // the result is what is wrong
        this.settle.push(s);
      } else {
        if (p) this.o.log(`verdict on ${s.taskId} refused: ${p.code}`);
        h?.lease.close();
        if (h) this.held.delete(s.taskId);
      }
    });
  }

  /** Sends a settlement again when the node wants to be asked again. */
  private postpone(s: Settlement, h: Holding | undefined, p: Refusal): void {
    const pause = Math.min(Math.max(2 * (h?.pause ?? pauses.last), pauses.first), pauses.last);
    if (h) h.pause = pause;
    const again = () => {
      this.postponed.delete(s);
      this.settle.push(s);
      this.wake();
    };
    this.postponed.set(s, setTimeout(again, Math.max(pause * (0.5 + Math.random() / 2), Math.min(Number(p.retryAfterMs), pauses.asked))).unref());
  }

  /** Cuts the largest result without an answer, after a node refused a whole message as too large. False: there is none. */
  private shrink(detail: string): boolean {
    const all = [...this.settle, ...this.postponed.keys(), ...[...this.flight.values()].flat()];
    const largest = all.reduce<Settlement | undefined>((a, s) => (a && a.result.length >= s.result.length ? a : s), undefined);
    return largest !== undefined && largest.result.length > tooLarge.length && cutResult(largest, this.held.get(largest.taskId)?.wire.guarantee, 413, detail);
  }
}
