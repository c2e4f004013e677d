// Package jobs is a workload of ordinary (at_least_once) tasks, with a model of their leases and handoffs.
//
// Counting completions finds few faults in leases, because an ordinary task may run twice. The workers therefore record
// every grant and every request of a holder, and [Load.Check] judges that history.
//
// # Workers
//
//   - Four agents poll through a network that delays and duplicates requests. Two hand tasks to each other, one has a
//     concurrency limit, and one is dedicated to a fleet. Their holders renew, extend, pause, fail, release and vanish.
//   - One agent is the Go SDK on a work stream. Its handlers outlast their leases.
//   - One agent polls beside a session, which it closes, and sometimes reopens in time.
//
// # Leases that a failover may lose
//
// Most rules apply only to a lease that the cluster cannot have lost. The history shows that in three ways:
//
//   - The lease is durable. It was committed from the start, or the cluster has acknowledged an extension, an offer of
//     a handoff or two late renewals, or the lease has lasted a second in a calm period.
//   - The next epoch has the same Raft term, so one leader granted both.
//   - The whole case lies in a calm period, which the simulation reports with [Load.WasCalm]. Only then do time limits
//     apply, or any promise to a connected agent, which loses its leases with its connection.
//
// As in package promise, each event counts at the end of its interval that favours the cluster. After a restore, only
// the rules epoch and routing apply to the tasks that began before it.
//
// # Rules
//
//   - early: Before a promised end, no later epoch is granted and no renewal or completion is rejected, unless the
//     holder has reported. A refused, withdrawn or expired handoff leaves that promise in force.
//   - expiry: A silent holder's lease ends on time, and a connected agent's lease ends soon after its session,
//     unless the control shard changes its leader meanwhile.
//   - epoch: No epoch is granted twice. Epochs grow within a term and across a restore.
//   - stale: A holder's renewal or report is rejected after a later grant, an accepted handoff, or its own failure
//     or completion.
//   - result: At most one completion is accepted. It is the task's result, and names the task's holder and epoch.
//   - attempts: A failure or an expiry uses one attempt, and a release or a handoff none. No attempt exceeds the limit,
//     and a task fails only with its last attempt or a permanent failure. A completed task has used exactly the
//     attempts up to its holder's, also if the result came after the lease had expired.
//   - delay: No attempt starts before the delay that the previous holder asked for.
//   - slots: An agent gets no more tasks than it asked for, or than its concurrency limit.
//   - routing: An agent gets only tasks of its capabilities and its fleet, with their input unchanged.
//   - handoff: The receiver gets the sender's context unchanged. A handoff that is over cannot be accepted.
//   - incomplete: Every task ends soon after the faults.
package jobs
