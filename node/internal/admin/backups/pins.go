package backups

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// MaxCuts limits the cuts in which a node takes part at a time.
const MaxCuts = 64

// checkpointPatience is how long a node waits for running checkpoints before a cut. It is below the timeout of an RPC.
const checkpointPatience = 2 * time.Second

// Phases of a cut.
const (
	phasePrepare = "prepare"
	phaseStop    = "stop"
	phaseResume  = "resume"
	phaseRenew   = "renew"
	phaseDelete  = "delete"
)

// cutRequest asks a node to run one phase on its shards of a cut.
type cutRequest struct {
	Cut    uint64        `json:"cut,string"`
	Phase  string        `json:"phase"`
	Shards []uint32      `json:"shards"`
	Limit  time.Duration `json:"limit,omitempty"` // of the stop
}

type cutResponse struct {
	Indexes []uint64 `json:"indexes,omitempty"` // stop: one for each requested shard
	Missed  bool     `json:"missed,omitempty"`  // resume: the stop had reached its limit
}

// pinTable holds a node's part of each cut. It is safe for concurrent use.
type pinTable struct {
	mu   sync.Mutex
	cuts map[uint64]*pinSet
}

type pinSet struct {
	pins     map[uint32]*raftstore.Pin
	expiry   *time.Timer
	hadSpace bool // the node accepted new work when the cut began
}

func errCutLost() error {
	return problem.BackupCutLost.Errorf("a node no longer has its snapshot for this backup")
}

func (t *pinTable) serve(ctx context.Context, store *raftstore.Store, q cutRequest) (cutResponse, error) {
	hasSpace := store.Space().Level < raftstore.SpaceLow
	switch q.Phase {
	case phaseRenew:
		if !hasSpace && t.hadSpace(q.Cut) { // pins prevent pruning, and a stalled reader renews them forever
			t.delete(q.Cut)
		}
	case phaseDelete:
		t.delete(q.Cut)
		return cutResponse{}, nil
	case phasePrepare:
		if err := t.create(q.Cut, hasSpace); err != nil {
			return cutResponse{}, err
		}
	}
	indexes, errs := make([]uint64, len(q.Shards)), make([]error, len(q.Shards))
	var wait contain.Group
	for i, shard := range q.Shards {
		wait.Go(func() { indexes[i], errs[i] = t.serveShard(ctx, store, q, shard) })
	}
	wait.Wait()
	switch err := cmp.Or(errs...); {
	case errors.Is(err, raftstore.ErrPinMissed):
		return cutResponse{Missed: true}, nil
	case errors.Is(err, raftstore.ErrNoShard):
		return cutResponse{}, problem.ErrNotLeader
	default:
		return cutResponse{Indexes: indexes}, err
	}
}

func (t *pinTable) serveShard(ctx context.Context, store *raftstore.Store, q cutRequest, shard uint32) (index uint64, err error) {
	if q.Phase == phasePrepare {
		pin, err := store.NewPin(ctx, shard, checkpointPatience)
		if err != nil {
			return 0, err
		}
		return 0, t.add(q.Cut, shard, pin)
	}
	pin, err := t.use(q.Cut, shard)
	switch {
	case err != nil || q.Phase == phaseRenew:
		return 0, err
	case q.Phase == phaseStop:
		return pin.Stop(ctx, q.Limit)
	case q.Phase == phaseResume:
		return 0, pin.Resume(ctx)
	}
	return 0, problem.Malformed.Errorf("peer request: unknown phase %q of a cut", q.Phase)
}

func (t *pinTable) create(cut uint64, hasSpace bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.cuts) >= MaxCuts {
		return problem.NodeUnreachable.Errorf("a node is already serving %d backups", MaxCuts)
	}
	if t.cuts[cut] == nil {
		t.cuts[cut] = &pinSet{map[uint32]*raftstore.Pin{}, time.AfterFunc(api.BackupCutTTL, func() { t.delete(cut) }), hasSpace}
	}
	return nil
}

func (t *pinTable) hadSpace(cut uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cuts[cut] != nil && t.cuts[cut].hadSpace
}

// add takes ownership of pin.
func (t *pinTable) add(cut uint64, shard uint32, pin *raftstore.Pin) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	set := t.cuts[cut]
	if set == nil || set.pins[shard] != nil {
		pin.Close()
		return errCutLost()
	}
	set.pins[shard] = pin
	return nil
}

// use returns a pin, and renews its cut.
func (t *pinTable) use(cut uint64, shard uint32) (*raftstore.Pin, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	set := t.cuts[cut]
	if set == nil || set.pins[shard] == nil {
		return nil, errCutLost()
	}
	set.expiry.Reset(api.BackupCutTTL)
	return set.pins[shard], nil
}

func (t *pinTable) delete(cut uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if set := t.cuts[cut]; set != nil {
		set.expiry.Stop()
		for _, pin := range set.pins {
			pin.Close()
		}
		delete(t.cuts, cut)
	}
}
