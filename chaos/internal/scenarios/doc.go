// Package scenarios is a workload of short scripts, each of which uses one feature and compares the whole outcome with
// a fixed expectation. The cluster and site simulations run them under their faults.
//
// A script has a fleet of its own, and a worker that speaks the HTTP protocol without an SDK. Its expectations hold
// whichever leases and responses are lost. It starts once the cluster has the newest ledger format. A restore starts it
// again in a new fleet, unless it had ended before the backup. A wrong clock abandons the scripts that compare times.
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
//   - file: A file is stored whole, and once.
//   - lock, loan: A workflow's lock outlasts its leases, is lent only to its child, and ends with the task.
//   - keyed: A key's state has each message once and in order, until it is deleted.
//   - effect-retry, effect-moved: A retry, a fork or a renamed step repeats no effect, and a new call is a new effect.
//   - resolution: An unknown effect without a verifier waits for a person's resolution of its latest attempt.
//   - backoff: An outage outlasts a task's retries, and a retry delay lasts until a person ends it.
//   - gate: A rejected result never completes its task.
//   - children, shared-child: A parent gets each child's outcome. Its end cancels exactly the children that are neither
//     detached nor awaited by another parent.
//   - abandoned-children: A parent that ends while its children are still being created cancels all of them.
//   - rewind: A retry or fork repeats exactly the steps from the chosen one, and keeps the signals.
//   - undo, session: A rollback runs each undo once, newest first, stops at a failure, and spares other sessions.
//   - dependencies: A task starts after all its dependencies, and ends without running if one fails.
//   - dead-letters: Retries end at their limit, and a bulk operation changes only the tasks that it selects.
//   - approval: A task runs only after enough people other than its submitter have approved it.
//   - erasure: An erased tree keeps no text, and another tree loses none.
//   - retention: A finished task is deleted, but not early. The keys of effects, dead letters and open trees stay.
//     Without an extension, an open session keeps no task.
//   - deadline: Deadlines and delays pass, but not early.
//   - pause, limit: A task starts when no pause covers it and its limit has room, and not before.
//   - reservations: Conflicting requests are granted one at a time, in order, with rising epochs.
//   - mail: An inbox has each unread message once and in order, in its own fleet.
//   - election: A fleet keeps its leader until that resigns, and the next has a higher term.
//   - settings: A record of the control shard has its last value.
//   - pool, isolation: Other fleets' agents and tokens, and revoked tokens, reach nothing of a fleet.
//   - schedule-times: Each time fires once, except those of a pause and those after a deletion.
//   - schedule-missed, schedule-overlap: Each time has one recorded outcome, and none fires beside an open task.
//   - schedule-catch-up: A time that is caught up waits for a late task, and is not skipped as an overlap.
//   - link-payload, link-retry, link-cancel: A task has one copy, and both end alike.
//   - link-retention: A cancelled task is deleted, but its copy is cancelled first.
//   - link-pause: The hub's pause holds at the site.
//   - link-effect: An uploaded effect needs the hub's approval. If it is unknown, both clusters wait for a person.
//   - link-tokens: A link file works until its site is replaced or removed.
//   - link-scope: Only approved tasks of the link's fleet and capabilities cross.
//   - stable: What a script has read at its end is unchanged at the end of the simulation, also after a restore.
package scenarios
