// Combines the requests of many tasks into one, without a delay of its own.

import { type Problem, QuorateError } from "../core/errors.js";
import { setImmediate } from "../core/real-timers.js";
import type { Cluster } from "./cluster.js";

const maxItems = 256;
const maxChars = 256 << 10; // at three bytes a character, below nginx's default limit of 1 MB
const maxOpen = 2; // requests in flight; further items wait and form the next batch
const slowMs = 25; // a request that takes longer no longer holds back others, which may need another shard

/** A route that takes many items, and responds with a result or an error for each, in order. */
export interface BatchRoute {
  path: string;
  /** The request's body, from the items' JSON joined by commas. */
  body(items: string): string;
  /** The response's field with the results. */
  field: string;
}

export interface Item<T> {
  json: string;
  /** How many of the batch's 256 places it takes. */
  weight: number;
  /** Sends it through its own route, with retries. It must be safe to repeat. */
  alone(): Promise<T>;
  /** Learns why its batch did not decide it, before it is sent alone. */
  failed?: ((problem: Problem | undefined) => void) | undefined;
}

interface Queued<T> extends Item<T> {
  resolve(result: T | Promise<T>): void;
  reject(error: unknown): void;
}

/** A batch is tried once. Unless it gives an item's final result, the item is sent alone,
 * so retries and failover stay in one place, and one bad item affects only itself. */
export class Batcher<T> {
  private queue: Queued<T>[] = [];
  private open = 0;
  private scheduled = false;
  private unsupported = false;

  constructor(private readonly cluster: Cluster, private readonly route: BatchRoute) {}

  add(item: Item<T>): Promise<T> {
    if (this.unsupported || item.json.length > maxChars) return item.alone();
    return new Promise((resolve, reject) => {
      this.queue.push({ json: item.json, weight: item.weight, alone: item.alone, failed: item.failed, resolve, reject });
      this.schedule();
    });
  }

  private schedule(): void {
    if (this.scheduled || this.open >= maxOpen || this.queue.length === 0) return;
    this.scheduled = true;
    setImmediate(() => {
      this.scheduled = false;
      while (this.open < maxOpen && this.queue.length > 0) this.start(this.take());
    });
  }

  private take(): Queued<T>[] {
    let count = 0;
    for (let weight = 0, chars = 0; count < this.queue.length; count++) {
      weight += this.queue[count].weight;
      chars += this.queue[count].json.length;
      if (count > 0 && (weight > maxItems || chars > maxChars)) break;
    }
    return this.queue.splice(0, count);
  }

  private start(items: Queued<T>[]): void {
    let counted = true;
    const free = (): void => {
      if (!counted) return;
      counted = false;
      clearTimeout(timer);
      this.open--;
      this.schedule();
    };
    const timer = setTimeout(free, slowMs);
    this.open++;
    const sent = items.length === 1 ? items[0].alone().then(items[0].resolve, items[0].reject) : this.send(items);
    void sent.then(free);
  }

  private async send(items: Queued<T>[]): Promise<void> {
    const { cluster, route } = this;
    const node = cluster.current;
    let results: ({ error?: Problem } | undefined)[] = [];
    let failure: Problem | undefined;
    try {
      const raw = route.body(items.map((item) => item.json).join(","));
      results = (await cluster.send<Record<string, typeof results>>(node, "POST", route.path, { raw }))[route.field] ?? [];
    } catch (e) {
      const { status, retry, problem } = e as QuorateError;
      failure = problem;
      this.unsupported = status === 404 || status === 405; // an older node, or a proxy that passes only known routes
      if (retry !== "no") cluster.leave(node);
    }
    items.forEach((item, i) => {
      const result = results[i];
      if (result && !result.error) return item.resolve(result as T);
      if (result?.error?.retry === "no") return item.reject(new QuorateError(result.error));
      item.failed?.(result?.error ?? failure);
      item.resolve(item.alone());
    });
  }
}
