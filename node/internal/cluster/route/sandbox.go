package route

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// sandbox is the state of a Router that was created by Sandbox.
type sandbox struct {
	live  *Router
	index atomic.Uint64 // number of entries applied
}

// sandboxIndex is the log index at which a sandbox starts. It exceeds every real one, because indexes serve as revisions.
const sandboxIndex = 1 << 52

// Sandbox returns a Router whose control shard is a private copy of the current one, for dry runs. Commands
// for that shard are applied to the copy, and reads see their effects. Task shards can be read through
// [QueryLeader] but not written. The router has no Store and no Peers, so a write cannot escape it.
//
// Sandbox calls create to construct the router's services, and then loads the copy. The caller must call Stop.
func (n *Router) Sandbox(ctx context.Context, cfg *Settings, create func(*Router) error) (*Router, error) {
	if !n.HasControlReplica() {
		return nil, problem.NotThereYet.Errorf("this node has no replica of the control shard yet")
	}
	if err := n.RequireFormat(ctx, ledger.Format3, "apply and export"); err != nil {
		return nil, err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return nil, err
	}
	s := New(cfg, n.ID, n.MaxPayloadBytes, nil, func(error) {})
	s.sandbox, s.Control.Time.Clock = &sandbox{live: n}, nil
	if err := create(s); err != nil {
		s.Stop()
		return nil, err
	}
	s.Control.Mu.Lock()
	n.Control.View(func(c *control.Control) { s.Control.Mu.Control = c.Clone() })
	s.Control.unlockAndNotify(true)
	return s, nil
}

// InSandbox reports whether the router was created by Sandbox.
func (n *Router) InSandbox() bool { return n.sandbox != nil }

// HasControlReplica reports whether the router has a local copy of the control shard.
func (n *Router) HasControlReplica() bool {
	return n.sandbox != nil || n.Store.Reader(spec.ControlShard) != nil
}

func errNotInSandbox(shard uint32) error {
	return problem.Internal(fmt.Errorf("a dry run cannot write to task shard %d", shard))
}

func (n *Router) applyInSandbox(shard uint32, cmds []ledger.Command) []CommandResult {
	if shard != spec.ControlShard {
		return failAll(len(cmds), errNotInSandbox(shard))
	}
	e := raftstore.Entry{Index: sandboxIndex + n.sandbox.index.Add(1), TimeMillis: n.LedgerMillis(), Local: true}
	for _, c := range cmds {
		e.Commands = append(e.Commands, c.Append(nil))
	}
	results := make([]CommandResult, len(cmds))
	for i, outcome := range n.Control.Apply(e) {
		results[i] = FromProposalResult(raftstore.Result{Outcome: outcome})
	}
	return results
}

// atLeader is Router.atLeader in a sandbox, which leads its copy of the control shard. A read of a task shard,
// or one that needs the real leader, such as that of a log position, goes to the real cluster.
func (s *sandbox) atLeader(ctx context.Context, shard uint32, writes bool, try attempt) error {
	if shard == spec.ControlShard {
		if err := try(ctx, nil, 0); writes || !errors.Is(err, problem.ErrNotLeader) {
			return err
		}
	}
	if writes {
		return errNotInSandbox(shard)
	}
	return s.live.retryAtLeader(ctx, shard, false, true, try)
}
