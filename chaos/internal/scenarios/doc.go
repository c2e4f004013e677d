// Package scenarios is a workload of short scripts, each of which uses one feature and compares the whole outcome with
// a fixed expectation. The cluster and site simulations run them under their faults.
//
// A script has a fleet of its own, and usually a worker that speaks the HTTP protocol without an SDK. Its expectations hold
// whichever leases and responses are lost. Except for held-format, it starts once the cluster has the newest ledger
// format. A restore starts it again in a new fleet, unless it had ended before the backup. A wrong clock abandons the
// scripts that compare times. The scripts that call the proxy run only in a secure cluster, such as the site simulation's.
//
// A script that is about restores has a sequel, which runs at the end of the simulation if a restore has kept the
// script's work. The lease simulation, in which every seed has a restore, runs only those scripts.
//
// To limit its CPU time, a seed omits a fifth of the scripts. Any two consecutive seeds run all of them.
//
// # Rules
//
// A rule has the name of its script. Every script must end, no valid request may fail, a dedicated agent gets only its
// fleet's tasks, a saved step keeps its value, and a suspension ends the lease.
//
//   - signals: Signals arrive once and in order, also around a wait that times out. Unread ones are counted.
//   - question: Only the addressee answers, within the schema, and the first answer stays.
//   - race: A sleep does not end early, and a withdrawn wait consumes no signal.
//   - continuation: A continued task loses its steps, and keeps its unread signals and the keys of those that it read.
//   - revision: A run keeps its revision in a retry or a fork. Only a run that has not begun takes the worker's.
//   - callback: Only a saved ticket delivers, each body once and in order, up to the limit of unread calls.
//   - callback-retry: A job that runs again has a new URL, and gets no call of the earlier one.
//   - callback-effect: A retry or fork does not replace a URL that an effect has received.
//   - progress-ticket: A progress ticket reads its task's streamed text, also of a running step, and its published
//     values. It reads no other value of a step, no result and no file.
//   - file: A file is stored whole, and once.
//   - lock, loan: A workflow's lock outlasts its leases, is lent only to its child, and ends with the task.
//   - keyed: A key's state has each message once and in order, until it is deleted.
//   - keyed-race: A message that a run was given but has not received goes to the next run, however the first one ends.
//   - effect-retry, effect-moved: A retry, a fork or a renamed step repeats no effect, and a new call is a new effect.
//   - resolution: An unknown effect without a verifier waits for a person's resolution of its latest attempt.
//   - backoff: An outage outlasts a task's retries, and a retry delay lasts until a person ends it.
//   - gate: A rejected result never completes its task.
//   - children, shared-child: A parent gets each child's outcome. Its end cancels exactly the children that are neither
//     detached nor awaited by another parent.
//   - abandoned-children: A parent that ends while its children are still being created cancels all of them.
//   - rewind: A retry or fork repeats exactly the steps from the chosen one, and keeps the signals.
//   - undo, session: A rollback runs each undo once, newest first, stops at a failure, and spares other sessions.
//   - undo-key: The key of a payment's undo is independent of the workflow's ID, and each payment has its own undo.
//   - dependencies: A task starts after all its dependencies, and ends without running if one fails.
//   - dead-letters: Retries end at their limit, and a bulk operation changes only the tasks that it selects.
//   - retry-once: A repeated retry request starts nothing, at any node, although its task has failed again.
//   - retry-race: A child that fails during a request to retry it does not run again.
//   - output-patch: A patch within its limit stays with its result, until that is erased.
//   - approval: A task runs only after enough people other than its submitter have approved it.
//   - erasure: An erased tree keeps no text, and another tree loses none.
//   - retention: A finished task is deleted, but not early. The keys of effects, dead letters and open trees stay.
//     Without an extension, an open session keeps no task.
//   - retention-relatives: An open session or dependent keeps a task for at most the extension. A partial session shows a gap.
//   - retention-quota: An open session keeps no task in a fleet that has used two thirds of its quota.
//   - customer-tree, customer-session: Every task that a customer's task causes in its fleet has that customer.
//   - customer-keys, customer-keyed: No key or filter reaches another customer's task or state.
//   - customer-override: An override changes only its own amounts, for one customer, and outlasts a change of the budget.
//   - deadline: Deadlines and delays pass, but not early.
//   - pause, limit: A task starts when no pause covers it and its limit has room, and not before. A submission
//     names its pause.
//   - limit-rounds: A task that suspends many times gets its slot back each time, and leaves it free.
//   - reservations: Conflicting requests are granted one at a time, in order, with rising epochs.
//   - mail: An inbox has each unread message once and in order, in its own fleet.
//   - election: A fleet keeps its leader until that resigns, and the next has a higher term.
//   - settings: A record of the control shard has its last value.
//   - pool, isolation: Other fleets' agents and tokens, and revoked tokens, reach nothing of a fleet.
//   - purge-fence: A late cross-shard message creates no child of a purged fleet.
//   - held-format: The requests of formats 8 and 9 are refused while an older format is held, and accepted afterwards.
//     Before format 8, an output patch is dropped. The proxy serves no call that names a customer before format 9.
//     Under format 8, a retry or fork keeps a ticket's step, and a new workflow's undo keeps its key after the upgrade.
//   - direct-call: Only a submitter names a customer, whose plan and override then apply. A wait check sees both, and is
//     not forwarded.
//   - mcp-session: A spent budget admits a task's handshake, pings and lists, but no list request without a task.
//   - wait-check: The check of a tool call reports a wait until its pause is resumed, or its request is approved.
//   - tool-wait: A refused tool call releases its task, unless the next attempt would repeat a model call or a tool call.
//   - broken-origin: If the origin closes its connection without a response, the proxy's error has same_key.
//   - prices: A call costs the price of its service tier, or of its seconds of audio.
//   - schedule-times: Each time fires once, except those of a pause and those after a deletion.
//   - schedule-missed, schedule-overlap: Each time has one recorded outcome, and none fires beside an open task.
//   - schedule-catch-up: A time that is caught up waits for a late task, and is not skipped as an overlap.
//   - schedule-backfill: A past time that is triggered has one task, with the schedule's customer.
//   - schedule-restored: A time that a restore has skipped is listed until it is triggered or dismissed.
//   - verification-end: Ending the verification period releases new effects, but none that a restored task is or causes.
//   - retry-after-restored: A restore does not shorten the retry_after_seconds of an unknown effect.
//   - link-payload, link-retry, link-cancel: A task has one copy, and both end alike.
//   - link-oversized: An input or a result above its destination's limit fails the task.
//   - link-refused-result: An effect, or a retried copy, with such a result completes its original with result_refused.
//   - link-retention: A cancelled task is deleted, but its copy is cancelled first.
//   - link-reused-key: A key that its origin has forgotten runs again, also with the same request. Each copy has its
//     original's customer.
//   - link-pause: The hub's pause holds at the site.
//   - link-effect: An uploaded effect needs the hub's approval. If it is unknown, both clusters wait for a person.
//   - link-tokens: A link file works until its site is replaced or removed.
//   - link-scope: Only approved tasks of the link's fleet and capabilities cross.
//   - stable: What a script has read at its end is unchanged at the end of the simulation, also after a restore.
package scenarios
