// Sends the text of a streamed step to the cluster as it is produced.

import { describe } from "../core/error-text.js";
import { Scope, settles } from "../core/timers.js";
import type { Attempt } from "../tasks/attempt.js";
import { cutHalfPair } from "./files.js";

const maxPieceBytes = 32 << 10;
const lastPieceMs = 1000; // the longest that the upload delays the step; readers then get the rest from its value

/** The text of one run of a step. It keeps all of it, so that it can resend it to another node.
 * Live text is a preview: a failure to send it does not fail the step. */
export class TokenSender {
  size = 0;
  private buffer = Buffer.allocUnsafe(1024);
  private sent = 0;
  private halfPair = "";
  private sending?: Promise<void>;
  private readonly run: number;
  private readonly open: Scope;

  constructor(private readonly attempt: Attempt, private readonly step: string) {
    this.run = (attempt.streamRuns ??= new Map()).get(step) ?? 0;
    attempt.streamRuns.set(step, this.run + 1);
    this.open = new Scope(attempt.held);
    if (this.run > 0) this.sending = this.send(); // readers discard the failed text now, not at the next token
  }

  write(piece: string): void {
    const [text, halfPair] = cutHalfPair(this.halfPair + piece);
    this.halfPair = halfPair;
    if (text === "") return;
    const size = this.size + Buffer.byteLength(text);
    if (size > this.buffer.length) this.buffer = Buffer.concat([this.buffer.subarray(0, this.size)], 2 * size);
    this.size += this.buffer.write(text, this.size);
    this.sending ??= this.send();
  }

  /** Returns the whole text. */
  async finish(): Promise<string> {
    if (this.halfPair) {
      this.halfPair = "";
      this.write("\ufffd");
    }
    if (this.sending) await settles(this.sending, lastPieceMs);
    return this.buffer.toString("utf8", 0, this.size);
  }

  close(): void {
    this.open.close();
  }

  /** At most one request is in flight. Text that arrives meanwhile goes into the next one. */
  private async send(): Promise<void> {
    const { attempt: { cluster, claim, path, lease }, step, run, open } = this;
    try {
      do {
        const offset = this.sent;
        let end = Math.min(this.size, offset + maxPieceBytes);
        while (end < this.size && (this.buffer[end] & 0xc0) === 0x80) end--; // inside a character
        const body = { ...claim, step, run, offset, text: this.buffer.toString("utf8", offset, end) };
        const { next } = await cluster.call<{ next: number }>("POST", `${path}/logs`, { body, patienceMs: Infinity, signal: open });
        if (next === offset && end > offset) throw new Error("the node accepts no more text");
        this.sent = Math.min(next, end);
      } while (this.sent < this.size);
      this.sending = undefined;
    } catch (e) {
      if (!open.aborted) cluster.warn(`readers get the text of step "${step}" of task ${lease.task_id} only when it has finished: ${describe(e)}`);
    }
  }
}
