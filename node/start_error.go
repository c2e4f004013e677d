package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// openError is an error from Open. It holds the API error for the caller, and the cause.
type openError struct {
	e     *api.Error
	cause error
}

// startError wraps cause with its Agent OSI layer number, and adds a recovery hint if the data is unreadable.
func startError(layer int, cause error) error {
	e := problem.CannotStart(layer, cause)
	var data *unreadableDataError
	var unrescued *repair.UnrescuedError
	switch {
	case NeedsNewerBuild(cause):
		e = problem.NewerFormat.Errorf("%v", cause)
	case errors.Is(cause, raftstore.ErrDiverged): // its message already has a hint
	case OutOfSpace(cause):
		e = e.WithHint("free space on the data directory's disk and start the node again; its data is intact")
	case errors.As(cause, &unrescued):
		e = e.WithHint("%v", unrescued.Remedy)
	case errors.As(cause, &data):
		e = e.WithHint("if its data is damaged: %s", problem.ReplaceNode(data.nodeID))
	case errors.Is(cause, bootstrap.ErrCorrupt):
		e = e.WithHint("%s", problem.ReplaceNode("ID"))
	}
	return &openError{e, cause}
}

// OutOfSpace reports whether an error from [Open] or [Node.Fatal] was caused by a full disk. The node can be opened
// again once there is space.
func OutOfSpace(err error) bool {
	return repair.OutOfSpace(err)
}

// NeedsNewerBuild reports whether an error from [Open] or [Restore] was caused by data in a newer ledger format, as after
// the rollback of an upgrade. The data is unchanged. [Config.HoldFormat] keeps a rollback possible.
func NeedsNewerBuild(err error) bool {
	return errors.Is(err, ledger.ErrNewerFormat)
}

// unreadableDataError wraps an error from opening a node's replicas.
type unreadableDataError struct {
	nodeID string
	error
}

func (e *unreadableDataError) Unwrap() error { return e.error }

func (e *openError) Error() string { return e.e.Error() }

// Unwrap returns both the *api.Error and the cause.
func (e *openError) Unwrap() []error { return []error{e.e, e.cause} }

// closeListeners closes the caller's listeners when Open fails, because the node owns them.
func (c *Config) closeListeners() {
	if c.APIListener != nil {
		_ = c.APIListener.Close() // each may already be closed
	}
	if c.PeerListener != nil {
		_ = c.PeerListener.Close()
	}
	if c.GossipListener != nil {
		_ = c.GossipListener.Close()
	}
	if c.GossipPacketConn != nil {
		_ = c.GossipPacketConn.Close()
	}
}

// readyPoll is the polling interval of AwaitReady. Readiness depends on several components, so
// there is no single event to wait for.
const readyPoll = 10 * time.Millisecond

// AwaitReady blocks until the node can serve requests: the cluster has formed and every shard has a
// leader, or, on a gateway, a member is known. It returns an error if ctx is done or the node is
// closed. If the node fails, it returns the same error as [Node.Fatal].
func (n *Node) AwaitReady(ctx context.Context) error {
	t := time.NewTicker(readyPoll)
	defer t.Stop()
	for {
		if n.stopped.Load() && n.failure.Err() == nil { // a closed gateway still knows its members
			return problem.NodeClosed()
		}
		gateway := n.Gateway()
		if gateway == nil && n.Ready() == nil || slices.ContainsFunc(gateway, func(u string) bool { return u != "" }) {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-n.failure.Done():
			return context.Cause(n.failure)
		case <-n.ctx.Done():
			return problem.NodeClosed()
		case <-t.C:
		}
	}
}
