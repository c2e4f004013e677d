package agents

// An answer that extends a lease is a promise: its holder may act until lease_expires_at, and the cluster must not count
// a verifier's "no" or start a rollback before then. Renewals are not in the log, so the log has to guarantee each
// promise without knowing it. Invariants for an exactly_once task:
//
//   - A log entry may end a lease without its holder's knowledge, as a cancellation, a timeout or an agent's loss does.
//     The ledger then waits for a full lease from the entry's own timestamp ([task.Inquiry].ActiveMillis).
//   - A promise begins no later than that timestamp. The first one, the grant, is itself an earlier entry. Every other
//     comes from the function promise, which answers only after all entries that were proposed before it are applied.
//     For example, a cancellation is proposed at 100 s, so the ledger will wait until 130 s. A renewal at 101 s would
//     promise 131 s. It waits for the cancellation, finds the lease ended, and is refused.
//   - A promise lasts no longer than a duration that the log knows. If the holder asks for more than the task's lease
//     time, that duration is first committed as a [task.Pin].
//   - When a lease simply runs out, the ledger does not wait. The table proposes that expiry after the last promise has
//     ended, and refuses renewals from then on ([lease.ClaimExpiring]). A new leader restarts every lease, so that it
//     outlasts the promises of earlier terms.
//   - A wrong clock after a restart shortens no promise; see ledger/task/promises.go.
//
// A node also extends leases by itself: for an agent whose streaming session is open (renewals.go), and when a step is
// saved. It tells the agent no expiry time for those, so they are not promises.

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// promise renews a lease on its shard's leader, and returns once every future leader is certain to honour the renewal.
// valid is false if the lease has ended. If the lease's state is not certain yet, even the leader returns
// [problem.ErrNotLeader], because that error makes the request try again.
func promise(ctx context.Context, r *route.Router, d *lease.Table, q *lease.RenewRequest) (_ api.Renewal, valid bool, _ error) {
	renewal := api.Renewal{TaskID: q.ID.String(), Epoch: q.Epoch}
	held, verdict := d.Renew(q, r.NowMillis())
	if verdict == lease.ClaimNotLeader || verdict == lease.ClaimExpiring {
		return renewal, false, problem.ErrNotLeader
	}
	if verdict != lease.ClaimValid {
		return renewal, false, nil
	}
	shard := q.ID.Shard()
	switch pin := d.PinForRenewal(q.ID, q.Agent, r.NowMillis()); {
	case pin != nil: // the pin is applied after all earlier entries, and is rejected if one of them has ended the lease
		if ended, err := r.CommitPins(ctx, shard, []ledger.Command{pin}); err != nil || ended > 0 {
			return renewal, false, problem.ErrNotLeader
		}
	case held.ExactlyOnce:
		if r.Store.Drain(ctx, shard) != nil || !d.Holds(q.ID, q.Agent, q.Epoch) {
			return renewal, false, problem.ErrNotLeader
		}
	default: // an ordinary task may run twice, so it is enough that this node still leads
		if _, err := r.Store.ReadIndex(ctx, shard); err != nil {
			return renewal, false, err
		}
	}
	renewal.State, renewal.ExpiresAt = ledger.StateAssigned.String(), spec.TimeOf(held.Expires)
	if held.Started {
		renewal.State = ledger.StateRunning.String()
	}
	return renewal, true, nil
}

// ticker proposes empty entries to an idle shard that waits for the end of a promise. After a change of leader, the
// time since the last entry does not count towards that wait, because the new clock may be wrong. Regular entries limit
// the time that is lost in this way; see [task.Tasks.NeedsTick].
//
// The map holds, by shard, the local time before which the ticker does not look again.
type ticker map[uint32]int64

// tickIntervalMillis limits how often a shard is locked for the check, and repeats a tick that has not committed.
const tickIntervalMillis = 500

func (t ticker) tick(r *route.Router, shard uint32, m *route.TaskMachine) {
	term, now := m.LeaseTable.LeaderTerm(), r.NowMillis()
	if term == 0 || now < t[shard] {
		return
	}
	t[shard] = now + tickIntervalMillis
	timestamp, needed := r.Timestamp(shard), false
	m.View(func(tasks *task.Tasks) { needed = tasks.NeedsTick(term, timestamp) })
	if needed {
		r.Propose(shard, []ledger.Command{new(task.ClockStepSince)}) // a clock step to time 0 is ignored, but its entry has a timestamp
	}
}
