// Listing, counting and changing the tasks that a filter selects.

import { checkedCustomer, milliseconds, requireKnown } from "../core/options.js";
import type { BulkOptions, BulkResult, BulkSkip, BulkVerb, TaskFilter } from "../core/query-types.js";
import type { TaskStatus } from "../core/types.js";
import type { Cluster } from "../transport/cluster.js";

const maxExamples = 8;

const parameters: Record<keyof TaskFilter, string> = {
  fleet: "fleet_id", state: "state", action: "action", target: "target", agent: "agent_id", session: "session_id", parent: "parent_task_id",
  key: "key", id: "id", since: "since", until: "until", finishedSince: "finished_since", finishedUntil: "finished_until", retrying: "retrying",
  deadLetters: "dead_letters", rollbackFailed: "rollback_failed", error: "error", cause: "cause", text: "text", search: "search", name: "name",
  customer: "customer", noParent: "no_parent",
};

type BulkPage = Omit<BulkResult, "skipped" | "children" | "dismissed"> & { skipped?: BulkSkip[]; children?: number; dismissed?: number };

export class Query {
  private readonly query = new URLSearchParams();

  constructor(private readonly cluster: Cluster, fleet: string | undefined, private readonly filter: TaskFilter) {
    requireKnown(filter, Object.keys(parameters));
    if ("customer" in filter) this.query.set("customer", checkedCustomer(filter.customer)); // a missing ID must not select the tasks of all customers
    if (fleet) this.query.set("fleet_id", fleet);
    for (const [name, value] of Object.entries(filter)) {
      if (value !== undefined) this.query.set(parameters[name as keyof TaskFilter], value instanceof Date ? value.toISOString() : String(value));
    }
    this.resolveAges(Date.now());
  }

  /** Converts the filter's ages to times, and reports whether it has any. */
  private resolveAges(now: number): boolean {
    let found = false;
    for (const name of ["since", "until", "finishedSince", "finishedUntil"] as const) {
      const value = this.filter[name];
      if (value === undefined || value instanceof Date || /^\d{4}-/.test(String(value))) continue;
      this.query.set(parameters[name], new Date(now - milliseconds(value)).toISOString());
      found = true;
    }
    return found;
  }

  async *list(options: { newest?: boolean; signal?: AbortSignal }): AsyncGenerator<TaskStatus> {
    requireKnown(options, ["newest", "signal"]);
    if (options.newest) this.query.set("newest", "true");
    for await (const page of this.pages<{ tasks?: TaskStatus[] }>("/v1/tasks", options.signal)) yield* page.tasks ?? [];
  }

  async count(options: { signal?: AbortSignal }): Promise<number> {
    requireKnown(options, ["signal"]);
    let count = 0;
    for await (const page of this.pages<{ count: number }>("/v1/task-count", options.signal)) count = page.count;
    return count;
  }

  async bulk(verb: BulkVerb, options: BulkOptions): Promise<BulkResult> {
    requireKnown(options, ["dryRun", "cutoff", "reason", "all", "progress", "signal"]);
    const { dryRun, cutoff = "", reason, all, progress, signal } = options;
    const conditions = Object.entries(this.filter);
    const empty = conditions.find(([, value]) => !value || String(value) === "");
    if (empty) throw new TypeError(`the filter ${empty[0]} is empty or false, so it would match every task; give it a value or omit it`);
    // The cluster would take the app's fleet for a filter.
    if (conditions.length === 0 && !all) throw new TypeError("the filter is empty; pass one, or the option all");
    // Ages count from the dry run, or its confirmation would select other tasks. The cutoff carries that time.
    const began = Number(/^(\d+):/.exec(cutoff)?.[1] ?? Date.now());
    const prefix = this.resolveAges(began) ? `${began}:` : "";
    const body = { verb, dry_run: dryRun, cutoff: cutoff.replace(/^\d+:/, ""), reason, all };
    let total: BulkResult = { cutoff, matched: 0, done: 0, children: 0, dismissed: 0, skipped: {} };
    if (!cutoff && !dryRun) {
      const probe = await this.cluster.call<BulkPage>("POST", `/v1/task-bulk?${this.query}`, { body: { ...body, dry_run: true }, signal });
      body.cutoff = probe.cutoff;
      progress?.({ ...total, cutoff: prefix + probe.cutoff });
    }
    for await (const page of this.pages<BulkPage>("/v1/task-bulk", signal, body)) {
      body.cutoff = page.cutoff;
      total = add(total, { ...page, cutoff: prefix + page.cutoff });
      progress?.(total);
    }
    return total;
  }

  /** Follows the cursor. A page that scans may be empty without being the last. */
  private async *pages<Page>(path: string, signal?: AbortSignal, body?: object): AsyncGenerator<Page> {
    for (;;) {
      const page = await this.cluster.call<{ next_cursor?: string }>(body ? "POST" : "GET", `${path}?${this.query}`, { body, signal });
      yield page as Page;
      if (!page.next_cursor) return;
      this.query.set("cursor", page.next_cursor);
    }
  }
}

function add(total: BulkResult, page: BulkPage): BulkResult {
  const skipped = { ...total.skipped };
  for (const skip of page.skipped ?? []) {
    const known = skipped[skip.code] ?? { ...skip, count: 0, task_ids: [] };
    skipped[skip.code] = { ...known, count: known.count + skip.count, task_ids: [...known.task_ids, ...skip.task_ids].slice(0, maxExamples) };
  }
  const children = total.children + (page.children ?? 0);
  const dismissed = total.dismissed + (page.dismissed ?? 0);
  return { cutoff: page.cutoff, matched: total.matched + page.matched, done: total.done + page.done, children, dismissed, skipped };
}
