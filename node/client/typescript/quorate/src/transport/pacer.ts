// Spreads a burst of requests over turns of the event loop, so that they reuse a few connections.
// An idle process sends thousands a second, and one that is short of CPU time keeps some for its handlers.

const maxPerTurn = 4;

export class Pacer {
  private readonly queue = new Set<{ latest: number; send(): void }>();

  /** Calls `send` in order, but no later than in the first turn after `maxWaitMs`. */
  add(maxWaitMs: number, send: () => void): void {
    if (this.queue.size === 0) setTimeout(() => this.turn(), 0);
    this.queue.add({ latest: performance.now() + maxWaitMs, send });
  }

  private turn(): void {
    const now = performance.now();
    let sent = 0;
    for (const request of this.queue) {
      if (sent >= maxPerTurn && request.latest > now) continue;
      sent++;
      this.queue.delete(request);
      request.send();
    }
    if (this.queue.size > 0) setTimeout(() => this.turn(), 0);
  }
}
