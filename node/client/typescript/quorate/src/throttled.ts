// Step failures that a rate limit has caused, outside strict mode and without t.proxy.
//
// The handler may catch such a failure, to call another model for example. If it does not, the task is deferred, and the
// step must run again. The failure is therefore thrown at once, but saved only when the handler continues.

import { PermanentError, StepError } from "./errors.js";
import type { Journal } from "./journal.js";
import { causesOf, describe, type Settlement } from "./outcome.js";
import { deferral } from "./proxy.js";
import type { Step } from "./step-types.js";

export interface FailureRequest {
  name: string;
  error: string;
  took_seconds: number;
}

interface Unsaved {
  request: FailureRequest;
  release?: Settlement;
  uncaught?: boolean;
}

export class ThrottledSteps {
  /** The handler has continued after one, so the limit does not explain later failures. */
  handled = false;
  private readonly unsaved = new Map<string, Unsaved>();

  constructor(private readonly journal: Journal) {}

  /** Keeps the request, and returns its step, if a rate limit may have caused the error. */
  add(request: FailureRequest, thrown: unknown): Step | undefined {
    const { attempt } = this.journal;
    if (!attempt.releasable || attempt.defersAtOnce) return undefined;
    const inner = this.find(thrown);
    const release = inner?.release ?? deferral(attempt, thrown);
    const suspected = !(thrown instanceof PermanentError) && /\b429\b/.test(describe(thrown));
    if (!inner && !release && !suspected) return undefined;
    this.unsaved.set(request.name, { request, release });
    return this.journal.remember({ ...request, kind: "value", state: "failed", seq: 0, opened_at: "", at: "" });
  }

  /** Saves the failures that the code with this prefix has passed, ahead of its later steps. */
  save(prefix: string): void {
    const { journal } = this;
    for (const [name, { request, uncaught }] of this.unsaved) {
      if (!name.startsWith(prefix)) continue;
      this.unsaved.delete(name);
      this.handled = true;
      const permanent = (journal.attempt.protocol2 && !uncaught) || undefined; // otherwise the cluster may defer the task
      journal.track(journal.save(name, [JSON.stringify({ ...request, permanent })]));
    }
  }

  /** Returns the deferral for the error that has ended the handler, if there is one. */
  uncaught(thrown: unknown): Settlement | undefined {
    const found = this.find(thrown);
    if (found) found.uncaught = true;
    if (found?.release) this.unsaved.clear();
    return found?.release;
  }

  private find(thrown: unknown): Unsaved | undefined {
    if (thrown instanceof PermanentError && !(thrown instanceof StepError)) return undefined; // the handler has decided
    return causesOf(thrown).map((cause) => (cause instanceof StepError ? this.unsaved.get(cause.step) : undefined)).find(Boolean);
  }
}
