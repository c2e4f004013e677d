package quota

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// request asks the arbiter to admit tasks.
type request struct {
	Fleet string         `json:"fleet"`
	Quota api.FleetQuota `json:"quota"`
	Tasks []Task         `json:"tasks"`
	// Repeats is the number of tasks, at the end of Tasks, that are probably repeated requests.
	Repeats int `json:"repeats,omitempty"`
	// Steps selects the account of step values and files.
	Steps bool `json:"steps,omitempty"`
}

type response struct {
	Arbiter      uint64   `json:"arbiter"` // raft ID
	Grant        uint64   `json:"grant"`
	Exceeded     []string `json:"exceeded"`            // for each task, the quota that rejects it, or ""
	RefillMillis int      `json:"refill_ms,omitempty"` // time until the rate admits the rejected tasks, or a full burst of them
}

// report tells the arbiter that the tasks of a grant were proposed.
type report struct {
	Fleet       string `json:"fleet"`
	Steps       bool   `json:"steps,omitempty"`
	Grant       uint64 `json:"grant"`
	Unused      int    `json:"unused,omitempty"`      // admitted tasks that were repeats or were rejected
	Unknown     bool   `json:"unknown,omitempty"`     // a task has an unknown outcome
	Uncommitted bool   `json:"uncommitted,omitempty"` // a task was acknowledged before it was committed
}

// accounts holds the arbiter's state during one raft term.
type accounts struct {
	mu      sync.Mutex
	term    uint64
	byFleet map[string]*account
	sweepAt time.Time
}

// grantLifetime is how long a grant counts if its report is lost. It exceeds the calls that follow an admission.
func grantLifetime(r *route.Router) time.Duration { return 3 * r.OperationTimeout() }

// of returns a fleet's account, which it creates if necessary. It forgets the accounts of earlier terms, and idle ones.
func (x *accounts) of(fleet string, term uint64, now time.Time, lifetime time.Duration) *account {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.term != term {
		x.term, x.byFleet = term, map[string]*account{}
	}
	if now.After(x.sweepAt) {
		x.sweepAt = now.Add(lifetime)
		maps.DeleteFunc(x.byFleet, func(_ string, a *account) bool {
			a.mu.Lock()
			defer a.mu.Unlock()
			return now.Sub(a.idleAt) > lifetime
		})
	}
	a := x.byFleet[fleet]
	if a == nil {
		a = &account{turn: make(chan struct{}, 1), grants: map[uint64]grant{}}
		x.byFleet[fleet] = a
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.idleAt.Before(now) {
		a.idleAt = now
	}
	return a
}

// Led tells the service that this node has become the control shard's leader in the given term.
func (s *Service) Led(term uint64) { s.term.Store(term) }

// admitHere runs on the arbiter.
func (s *Service) admitHere(ctx context.Context, q request) (response, error) {
	if id, _ := s.r.Leaders.Of(spec.ControlShard); id != s.r.ID.RaftID {
		return response{}, problem.ErrNotLeader
	}
	a := s.accounts.of(accountName(q.Fleet, q.Steps), s.term.Load(), s.r.Cfg.Now(), grantLifetime(s.r))
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-ctx.Done():
		return response{}, ctx.Err()
	}
	began := s.r.Cfg.Now()
	measure := a.needsMeasurement(&q, began)
	if measure {
		included := a.settled(began)
		u, err := s.Usage(ctx, q.Fleet)
		if err != nil {
			return response{}, err
		}
		if _, err := s.r.Store.ReadIndex(ctx, spec.ControlShard); err != nil { // a deposed arbiter must stop admitting
			return response{}, err
		}
		if q.Steps {
			u = api.FleetUsage{WaitingBytes: u.StepBytes}
		}
		a.update(u, began, included)
	}
	if err := ctx.Err(); err != nil { // the node has given up and would never report
		return response{}, err
	}
	r := a.decide(&q, s.r.Random(), measure, s.r.Cfg.Now(), grantLifetime(s.r))
	r.Arbiter = s.r.ID.RaftID
	return r, nil
}

func (s *Service) reportHere(_ uint64, r report) {
	s.accounts.mu.Lock()
	a := s.accounts.byFleet[accountName(r.Fleet, r.Steps)]
	s.accounts.mu.Unlock()
	if a != nil {
		a.finish(&r, s.r.Cfg.Now())
	}
}

// shardRequest asks a task shard's leader about one fleet.
type shardRequest struct {
	Shard uint32   `json:"shard"`
	Fleet string   `json:"fleet"`
	Keys  []string `json:"keys,omitempty"`
	Stale bool     `json:"stale,omitempty"` // any replica may report the usage; older releases ignore it
}

// shardUsage is a fleet's usage in one shard. If the request names no fleet, ByFleet has every fleet's stored bytes.
type shardUsage struct {
	api.FleetUsage
	ByFleet map[string]int64        `json:"by_fleet,omitempty"`
	Waiting map[string]task.Waiting `json:"waiting,omitempty"` // with ByFleet, if quotas are in use; older releases omit it
}

// Usage returns a fleet's usage in the whole cluster.
func (s *Service) Usage(ctx context.Context, fleet string) (sum api.FleetUsage, _ error) {
	parts, err := s.usageByShard(ctx, fleet)
	for _, u := range parts {
		add(&sum, u.FleetUsage, 1)
	}
	return sum, err
}

func (s *Service) usageByShard(ctx context.Context, fleet string) ([]shardUsage, error) {
	shards := s.r.Shards()
	parts, errs := make([]shardUsage, shards), make([]error, shards)
	var wait contain.Group
	for shard := uint32(1); shard < shards; shard++ {
		wait.Go(func() {
			parts[shard], errs[shard] = s.measure(ctx, shardRequest{Shard: shard, Fleet: fleet})
		})
	}
	wait.Wait()
	return parts, cmp.Or(errs...)
}

// measure asks a shard's leader for its usage. A stalled shard accepts no tasks, so any remaining replica stands in.
func (s *Service) measure(ctx context.Context, q shardRequest) (shardUsage, error) {
	if !s.r.Stalled(q.Shard) {
		return route.QueryLeader(ctx, s.r, q.Shard, route.MethodFleetUsage, q, s.usageHere)
	}
	q.Stale = true
	p, _ := s.r.Placement(q.Shard)
	for _, id := range p.Voters {
		u, err := shardUsage{}, problem.ErrNotLeader
		if id == s.r.ID.RaftID {
			u, err = s.usageHere(ctx, q)
		} else if s.r.Peers.Up(id) {
			u, err = route.CallPeer[shardRequest, shardUsage](ctx, s.r, id, route.MethodFleetUsage, q)
		}
		if err == nil {
			return u, nil
		}
	}
	return shardUsage{}, s.r.NoLeader(q.Shard)
}

func (s *Service) usageHere(ctx context.Context, q shardRequest) (u shardUsage, _ error) {
	if st, _ := s.r.Store.ShardStatus(q.Shard); q.Stale && slices.Contains(st.Voters, s.r.ID.RaftID) { // a learner may be empty
		ctx = api.WithStale(ctx)
	}
	m, err := s.r.CurrentShard(ctx, q.Shard)
	if err != nil {
		return u, err
	}
	if q.Fleet == "" {
		m.View(func(t *task.Tasks) { u.ByFleet = t.StoredBytes() })
		if s.InUse() {
			u.Waiting = meter.Waiting(s.r, q.Shard, "")
		}
		return u, nil
	}
	m.View(func(t *task.Tasks) {
		u.StoredBytes = t.StoredBytes()[q.Fleet]
		u.StepBytes, err = t.StepBytes(q.Fleet)
	})
	if err != nil {
		return u, problem.Internal(err)
	}
	w := meter.Waiting(s.r, q.Shard, q.Fleet)[q.Fleet]
	u.WaitingTasks, u.WaitingBytes = w.Tasks, w.Bytes
	return u, nil
}

// keysHere reports for each idempotency key whether a task may have it.
func (s *Service) keysHere(ctx context.Context, q shardRequest) (known []bool, _ error) {
	m, err := s.r.CurrentShard(ctx, q.Shard)
	if err != nil {
		return nil, err
	}
	m.View(func(t *task.Tasks) {
		for _, key := range q.Keys {
			known = append(known, t.MayHaveKey(q.Fleet, key))
		}
	})
	return known, nil
}
