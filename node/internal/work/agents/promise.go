package agents

// An answer that extends a lease is a promise: its holder may act until lease_expires_at, and the cluster must not count
// a verifier's "no" or start a rollback before then. Renewals are not in the log, so the log has to guarantee each
// promise without knowing it. Invariants for an exactly_once task:
//
//   - An entry that ends a lease without its holder, such as a cancellation, a timeout or an agent's loss, allows for a
//     full lease from the entry's own timestamp ([task.Inquiry].ActiveMillis).
//   - A promise begins no later than that timestamp. A grant begins with its own entry. Every other promise comes from
//     the function promise, which first waits for the entries that have their timestamps already.
//   - A promise lasts no longer than the log knows. A longer duration than the task's own is pinned first.
//   - An expiry allows for no further time. The table proposes it after the last promise has ended, and makes no other
//     ([lease.ClaimExpiring]). A new leader restarts every lease, so that it outlasts the promises of earlier terms.
//   - A wrong clock after a restart shortens no promise; see ledger/task/promises.go.
//
// A session's renewals (renewals.go) and saved steps keep a lease from expiring, but promise nothing to the agent.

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
// valid is false if the lease has ended. After [problem.ErrNotLeader], a retry finds the lease's next state.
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
	case pin != nil: // it follows all earlier entries, and the ledger rejects it if one of them has ended the lease
		if ended, err := r.CommitPins(ctx, shard, []ledger.Command{pin}); err != nil || ended > 0 {
			return renewal, false, problem.ErrNotLeader
		}
	case held.ExactlyOnce:
		if r.Store.Drain(ctx, shard) != nil || !d.Holds(q.ID, q.Agent, q.Epoch) {
			return renewal, false, problem.ErrNotLeader
		}
	default:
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

// ticker proposes the entries that an idle shard needs while it waits for a former holder; see [task.Tasks.NeedsTick].
// It holds, by shard, the local time before which it does not look again.
type ticker map[uint32]int64

// tickIntervalMillis limits how often a shard is locked for the check, and how often a stalled one gets another tick.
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
		r.Propose(shard, []ledger.Command{new(task.ClockStepSince)}) // a step into the past changes nothing else
	}
}
