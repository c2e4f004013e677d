package route

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Read runs a read on the shard's leader, which applies a read barrier. If ctx allows stale reads and this
// node has a replica, Read uses that replica instead.
func Read[Q, R any](ctx context.Context, n *Router, shard uint32, m Method, q Q, local func(context.Context, Q) (R, error)) (R, error) {
	if api.IsStale(ctx) && n.Store.Reader(shard) != nil {
		return local(ctx, q)
	}
	return QueryLeader(ctx, n, shard, m, q, local)
}

// Barrier waits until this node, which must be the leader, has applied every write acknowledged
// before the call. It returns immediately for a stale read.
func (n *Router) Barrier(ctx context.Context, shard uint32) error {
	if api.IsStale(ctx) || n.sandbox != nil {
		return nil
	}
	_, err := n.Store.ReadIndex(ctx, shard)
	return err
}

// LocalReadIndex runs on the leader and returns the read index, which a replica must apply before it
// serves a linearizable read.
func (n *Router) LocalReadIndex(ctx context.Context, q ShardRequest) (HeadResponse, error) {
	index, err := n.Store.ReadIndex(ctx, q.Shard)
	return HeadResponse{Applied: index}, err
}

// WaitCaughtUp waits until the local replica of a shard, if any, has applied every write acknowledged
// before the call.
func (n *Router) WaitCaughtUp(ctx context.Context, shard uint32) error {
	if n.sandbox != nil {
		return nil
	}
	a, err := QueryLeader(ctx, n, shard, MethodHead, ShardRequest{Shard: shard, Barrier: true}, n.LocalReadIndex)
	if err != nil || n.Store.Reader(shard) == nil {
		return err
	}
	if err := n.Store.WaitApplied(ctx, shard, a.Applied); err != nil {
		return problem.NotThereYet.Errorf("shard %d: this node has not caught up with the leader: %v", shard, err)
	}
	return nil
}

// AwaitControl waits until the local control replica has applied all acknowledged writes.
func (n *Router) AwaitControl(ctx context.Context) error {
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return problem.From(err)
	}
	return nil
}

// CheckControl runs a check that reads the local control replica. If the check fails, it is repeated
// after the replica has caught up, because the caller may have just written through another node.
func (n *Router) CheckControl(ctx context.Context, check func() error) error {
	if check() == nil {
		return nil
	}
	if err := n.AwaitControl(ctx); err != nil {
		return err
	}
	return check()
}

// CurrentShard returns the local replica of a task shard after a read barrier.
func (n *Router) CurrentShard(ctx context.Context, shard uint32) (*TaskMachine, error) {
	m := n.TaskShard(shard)
	if m == nil {
		return nil, problem.ErrNotLeader
	}
	return m, n.Barrier(ctx, shard)
}

// ShardRequest is a request about a shard's log. From and To are tree sizes or record numbers,
// depending on the method.
type ShardRequest struct {
	Shard uint32 `json:"shard"`
	From  uint64 `json:"from,omitempty"`
	To    uint64 `json:"to,omitempty"`
	// If Barrier is true, the response contains only the leader's read index.
	Barrier bool `json:"barrier,omitempty"`
}

// HeadResponse describes the head of a shard's log. Root is empty if the node has not hashed the log.
type HeadResponse struct {
	Applied uint64 `json:"applied,omitempty"` // the only field set for a barrier request
	Records uint64 `json:"records"`
	Size    uint64 `json:"size"`
	Root    string `json:"root,omitempty"`
	Start   int64  `json:"start,omitempty"` // journal start offset; Note is the note stored with it
	Note    []byte `json:"note,omitempty"`
}

// PageBytes is the payload size at which a page ends early. It keeps a response between nodes within the 16
// MiB limit, even though the page's last task can add 13 MiB: 4 MiB each of input, context and result, plus
// overhead.
const PageBytes = 2 << 20
