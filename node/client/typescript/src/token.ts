import { readFileSync } from "node:fs";

const fileWaitMs = 120_000; // for a refused token's replacement; Kubernetes updates a mounted Secret late

/** A fixed token, or the current content of the file QUORATE_TOKEN_FILE. */
export class Token {
  private value: string;
  private readonly file?: string;
  private refusedAt?: number;

  constructor(given?: string) {
    this.value = given ?? process.env.QUORATE_TOKEN?.trim() ?? "";
    if (given === undefined && !this.value) this.file = process.env.QUORATE_TOKEN_FILE;
    if (this.file) this.value = readFileSync(this.file, "utf8").trim();
  }

  current(): string {
    try {
      if (this.file) this.value = readFileSync(this.file, "utf8").trim() || this.value;
    } catch {
      // it may be missing while it is replaced
    }
    return this.value;
  }

  accepted(): void {
    this.refusedAt = Infinity;
  }

  /** Records a refusal, and returns whether to try again. A token that was never accepted is a wrong setting. */
  refused(): boolean {
    if (!this.file || this.refusedAt === undefined) return false;
    this.refusedAt = Math.min(this.refusedAt, performance.now());
    return performance.now() - this.refusedAt < fileWaitMs;
  }
}

export function authorization(token?: string | Token): Record<string, string> {
  const text = token instanceof Token ? token.current() : token;
  return text ? { Authorization: `Bearer ${text}` } : {};
}
