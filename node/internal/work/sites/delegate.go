package sites

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
)

// delegate makes leases last until the link reports, and skips those that have ended. progress may be nil.
func (e *end) delegate(ctx context.Context, leases []api.Held, progress []byte) error {
	byShard := map[uint32][]lease.RenewRequest{}
	for _, l := range leases {
		id, err := e.tasks.ValidateClaim(l.TaskID, e.agent, l.Epoch)
		if err != nil {
			return err
		}
		q := lease.RenewRequest{ID: id, Agent: e.agent, Node: e.r.ID.RaftID, Epoch: l.Epoch, Start: true, Progress: progress, Verb: "start", Hold: task.DelegatedHold}
		byShard[id.Shard()] = append(byShard[id.Shard()], q)
	}
	return errors.Join(forEach(slices.Collect(maps.Values(byShard)), func(list *[]lease.RenewRequest) error {
		if _, err := route.OnLeader(ctx, e.r, (*list)[0].ID.Shard(), route.MethodDelegate, *list, e.delegateHere); err != nil {
			return err
		}
		for _, q := range *list { // the log has them now, and they must not keep the agent healthy
			e.agents.Holds.Drop(q.ID, q.Epoch)
		}
		return nil
	})...)
}

// delegateHere runs on the leader of the leases' shard.
func (s *Service) delegateHere(ctx context.Context, list []lease.RenewRequest) (done struct{}, _ error) {
	if len(list) == 0 || len(list) > lease.MaxLeases {
		return done, problem.ErrShort
	}
	shard := list[0].ID.Shard()
	table := s.r.LeaseTable(shard)
	if table == nil {
		return done, problem.ErrNotLeader
	}
	var pins []ledger.Command
	now := s.r.NowMillis()
	for i := range list {
		switch _, verdict := table.Renew(&list[i], now); verdict {
		case lease.ClaimNotLeader, lease.ClaimExpiring: // the retry finds the lease's next state
			return done, problem.ErrNotLeader
		case lease.ClaimValid:
			if pin := table.PinForRenewal(list[i].ID, list[i].Agent, now); pin != nil {
				pins = append(pins, pin)
			}
		}
	}
	if _, err := s.r.CommitPins(ctx, shard, pins); err != nil {
		return done, problem.ErrNotLeader // the retry finds the leases' current state
	}
	return done, nil
}

type leasesRequest struct {
	Shard uint32 `json:"shard"`
	Agent string `json:"agent"`
	List  bool   `json:"list,omitempty"`

	Survey *surveyRequest `json:"survey,omitempty"` // return only a survey; since format 7

	StoppedMillis int64 `json:"stopped_ms,omitempty"` // see cancellations.go; since format 9
}

// linkLeases are a link's leases on its outbound tasks.
type linkLeases struct {
	Digest api.LinkDigest `json:"digest"`
	Survey survey         `json:"survey,omitzero"`
	List   []api.Held     `json:"list,omitempty"`
}

// leases returns the digest of the link's leases on its outbound tasks and, if list is true, those leases.
func (e *end) leases(ctx context.Context, list bool) (all linkLeases, _ error) {
	for _, shard := range e.taskShards() {
		q := leasesRequest{Shard: shard, Agent: e.agent, List: list, StoppedMillis: e.stoppedMillis}
		some, err := route.QueryLeader(ctx, e.r, shard, route.MethodLinkLeases, q, e.leasesHere)
		if err != nil {
			return all, err
		}
		all.Digest += some.Digest
		all.List = append(all.List, some.List...)
	}
	return all, nil
}

func (s *Service) leasesHere(_ context.Context, q leasesRequest) (out linkLeases, _ error) {
	type held struct {
		id    ledger.TaskID
		epoch uint64
	}
	s.noteStopped(q.Agent, q.StoppedMillis)
	var leases []held
	table := s.r.LeaseTable(q.Shard)
	if table != nil && q.Survey != nil {
		return s.surveyHere(table, q.Agent, q.Survey)
	}
	known := table != nil && table.EachLease(q.Agent, func(task *task.Brief, epoch uint64) {
		if !eligibility.IsCarrier(task.Capability) {
			leases = append(leases, held{task.ID, epoch})
		}
	})
	if !known {
		return out, problem.ErrNotLeader
	}
	if q.List { // the IDs of a batch ascend, and its tasks have the same age
		slices.SortFunc(leases, func(a, b held) int { return slices.Compare(a.id[:], b.id[:]) })
	}
	for _, l := range leases {
		id := l.id.String()
		out.Digest.Add(id, l.epoch)
		if q.List {
			out.List = append(out.List, api.Held{TaskID: id, Epoch: l.epoch})
		}
	}
	return out, nil
}
