import { describe } from "../core/error-text.js";
import { pause, Scope, settles } from "../core/timers.js";
import type { Attempt } from "./attempt.js";

const maxLogBytes = 64 << 10;
const uploadMs = 200; // between uploads
const lastUploadMs = 8000; // the longest that the final upload delays an outcome
const empty = Buffer.alloc(0);

/** Keeps the last maxLogBytes of an attempt's log, so that it can resend them to another node. */
export class TaskLog {
  private text = empty;
  private start = 0;
  private sent = 0;
  private uploader?: Promise<void>;
  private readonly closed = new Scope();

  constructor(private readonly attempt: Attempt) {}

  write(text: string): void {
    const all = Buffer.concat([this.text, Buffer.from(text)]);
    let cut = Math.max(all.length - maxLogBytes, 0);
    while ((all[cut] & 0xc0) === 0x80) cut++; // inside a character
    this.text = all.subarray(cut);
    this.start += cut;
    this.uploader ??= this.upload().catch((e: unknown) => {
      const { cluster, lease, ended } = this.attempt;
      if (!ended.aborted) cluster.warn(`cannot upload the log of task ${lease.task_id}: ${describe(e)}`);
    });
  }

  async close(): Promise<void> {
    this.closed.close();
    if (this.uploader) await settles(this.uploader, lastUploadMs);
  }

  private async upload(): Promise<void> {
    const { cluster, claim, path, ended } = this.attempt;
    while (!ended.aborted) {
      const last = this.closed.aborted;
      const offset = Math.max(this.sent, this.start);
      const text = this.text.subarray(offset - this.start);
      const more = offset > this.start;
      if (text.length > 0 || last) {
        const body = { ...claim, offset, text: text.toString(), more_before: more, last };
        const kept = await cluster.call<{ next: number }>("POST", `${path}/logs`, { body, patienceMs: Infinity, signal: ended });
        this.sent = Math.min(kept.next, offset + text.length);
        if (more && this.sent < offset) continue; // this node lacks earlier text
      }
      if (last) return;
      await pause(uploadMs, this.closed);
    }
  }
}
