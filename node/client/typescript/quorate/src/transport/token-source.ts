// The current token. A file is followed at once. A login is followed only after a refusal, because a person may log in
// with other roles while a worker runs.

import { reloadToken, type Settings } from "../core/config.js";

const fileIntervalMs = 1000; // between reads of a token file
const fileWaitMs = 120_000; // for a refused token's replacement; Kubernetes updates a mounted Secret late

export class TokenSource {
  readonly canChange: boolean;
  private token: string;
  private readAt = -Infinity;
  private refusedAt?: number;
  private readonly replaced = new Set<string>();

  constructor(private readonly settings: Settings) {
    this.token = settings.token;
    this.canChange = Boolean(settings.tokenFile ?? settings.tokenLogin);
  }

  current(): string {
    if (this.settings.tokenFile && performance.now() - this.readAt >= fileIntervalMs) this.read();
    return this.token;
  }

  /** Returns a header's value with the current token in place of an earlier one. */
  update(value: string): string {
    const token = this.current();
    return value.replace(/[^ ~]+/g, (part) => (this.replaced.has(part) ? token : part));
  }

  /** Records that the cluster has refused a token, and returns whether to try again. */
  refused(token: string, mayWait: boolean): boolean {
    if (token === this.token) this.read();
    if (token !== this.token) return true;
    this.refusedAt ??= performance.now();
    return mayWait && Boolean(this.settings.tokenFile) && performance.now() - this.refusedAt < fileWaitMs;
  }

  private read(): void {
    this.readAt = performance.now();
    const token = reloadToken(this.settings);
    if (!token || token === this.token) return;
    this.replaced.add(this.token);
    this.token = token;
    this.refusedAt = undefined;
  }
}
