package route

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// leaderPause is the delay before retrying after a leader rejects a request or does not respond.
const leaderPause = 25 * time.Millisecond

// OnLeader runs an idempotent operation on the shard's leader: it calls the function local if this node
// leads, and sends an RPC otherwise. It follows leader changes and retries after lost responses until ctx is
// done. If no attempt succeeds, the error indicates whether the operation may have been applied.
func OnLeader[Q, R any](ctx context.Context, n *Router, shard uint32, m Method, q Q, local func(context.Context, Q) (R, error)) (R, error) {
	return callLeader(ctx, n, shard, m, q, local, true)
}

// OnLeaderWith is OnLeader for a request that changes over time. It calls the function request for each attempt.
func OnLeaderWith[Q, R any](ctx context.Context, n *Router, shard uint32, m Method, request func() Q, local func(context.Context, Q) (R, error)) (r R, err error) {
	err = n.atLeader(ctx, shard, true, func(ctx context.Context, via *Router, id uint64) (err error) {
		if via == nil {
			r, err = local(ctx, request())
		} else {
			r, err = CallPeer[Q, R](ctx, via, id, m, request())
		}
		return err
	})
	return r, err
}

// QueryLeader is OnLeader for read-only operations. A lost response is reported as a retryable error
// instead of an unknown outcome.
func QueryLeader[Q, R any](ctx context.Context, n *Router, shard uint32, m Method, q Q, local func(context.Context, Q) (R, error)) (R, error) {
	return callLeader(ctx, n, shard, m, q, local, false)
}

// attempt runs an operation once: locally if via is nil, and otherwise as an RPC from via to node id.
type attempt func(ctx context.Context, via *Router, id uint64) error

// callLeader leaves the routing to atLeader, because the compiler copies a generic function for each pair of types.
func callLeader[Q, R any](ctx context.Context, n *Router, shard uint32, m Method, q Q, local func(context.Context, Q) (R, error), writes bool) (r R, err error) {
	err = n.atLeader(ctx, shard, writes, func(ctx context.Context, via *Router, id uint64) (err error) {
		if via == nil {
			r, err = local(ctx, q)
		} else {
			r, err = CallPeer[Q, R](ctx, via, id, m, q)
		}
		return err
	})
	return r, err
}

func (n *Router) atLeader(ctx context.Context, shard uint32, writes bool, try attempt) error {
	if n.sandbox != nil {
		return n.sandbox.atLeader(ctx, shard, writes, try)
	}
	return n.retryAtLeader(ctx, shard, writes, false, try)
}

// retryAtLeader runs an operation at the shard's leader until an attempt gets a result. If fromSandbox is true,
// the operation's local function belongs to a sandbox, so this node's own handler runs instead.
func (n *Router) retryAtLeader(ctx context.Context, shard uint32, writes, fromSandbox bool, try attempt) (err error) {
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	lost := false
	for {
		id, changed := n.Leaders.Of(shard)
		switch {
		case id == 0:
			err = problem.ErrNotLeader
		case id == n.ID.RaftID && fromSandbox:
			err = try(ctx, n, ownHandlers)
		case id == n.ID.RaftID:
			err = try(ctx, nil, id)
		default:
			err = try(ctx, n, id)
			lost = lost || errors.Is(err, peer.ErrCallLost) || errors.Is(err, context.DeadlineExceeded)
		}
		switch {
		case err == nil || !isRetryable(err):
			return err
		case n.Pause(ctx, changed):
		case lost && writes:
			return problem.UnknownOutcome("the operation")
		case lost:
			return n.withReplicas(problem.LeaderTimeout(shard), shard)
		default:
			return n.NoLeader(shard)
		}
	}
}

// Pause waits until the leader changes or leaderPause has elapsed. It returns false if ctx is done or the
// node is stopping.
func (n *Router) Pause(ctx context.Context, changed <-chan struct{}) bool {
	t := time.NewTimer(leaderPause)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-n.Ctx.Done(): // this node is closing
		return false
	case <-changed:
	case <-t.C:
	}
	return ctx.Err() == nil
}

// isRetryable reports whether a retry, possibly on another node, may succeed.
func isRetryable(err error) bool {
	var nl *raftstore.NotLeaderError
	return errors.Is(err, problem.ErrNotLeader) || errors.As(err, &nl) || errors.Is(err, peer.ErrPeerDown) ||
		errors.Is(err, peer.ErrCallLost) || errors.Is(err, context.DeadlineExceeded)
}

// Status codes in the first byte of an RPC response.
const (
	StatusOK        byte = 0
	statusNotLeader byte = 1
	statusError     byte = 2
)

// CallPeer sends a JSON RPC to one node, without retries.
func CallPeer[Q, R any](ctx context.Context, n *Router, id uint64, m Method, q Q) (R, error) {
	var r R
	err := n.callJSON(ctx, id, m, q, &r)
	return r, err
}

// ownHandlers is the ID under which callJSON addresses this router's own RPC handlers. No node has it.
const ownHandlers = math.MaxUint64

func (n *Router) callJSON(ctx context.Context, id uint64, m Method, q, into any) error {
	b, err := json.Marshal(q)
	if err != nil {
		return problem.Internal(err)
	}
	if id != ownHandlers {
		b, err = n.CallRaw(ctx, id, m, b)
	} else if b, err = n.Request(ctx, n.ID.RaftID, m, b); err == nil {
		b, err = decodeResponse(b)
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, into); err != nil {
		return problem.Internal(fmt.Errorf("response from node %x: %w", id, err))
	}
	return nil
}

// CallRaw sends an RPC to one node and returns the response body, or the error that it encodes.
func (n *Router) CallRaw(ctx context.Context, id uint64, m Method, body []byte) ([]byte, error) {
	if n.sandbox != nil {
		return nil, problem.Internal(errors.New("a dry run cannot call a peer"))
	}
	b, err := n.Peers.CallWithin(ctx, n.PeerTimeout(AttemptTimeout), id, m, body)
	if err != nil {
		return nil, err
	}
	return decodeResponse(b)
}

// decodeResponse is the inverse of EncodeResponse.
func decodeResponse(b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, problem.Internal(errors.New("empty response from a peer"))
	}
	switch b[0] {
	case StatusOK:
		return b[1:], nil
	case statusNotLeader:
		return nil, problem.ErrNotLeader
	}
	e := &api.Error{}
	if err := json.Unmarshal(b[1:], e); err != nil {
		return nil, problem.Internal(fmt.Errorf("error response from a peer: %w", err))
	}
	return nil, e
}

// serve decodes a request from another node into q, and runs its local handler.
func (n *Router) serve(ctx context.Context, body []byte, q any, local func(context.Context) (any, error)) []byte {
	if err := json.Unmarshal(body, q); err != nil {
		return EncodeResponse(nil, problem.Malformed.Errorf("peer request: %v", err))
	}
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	r, err := local(ctx)
	if err != nil {
		return EncodeResponse(nil, err)
	}
	return EncodeResponse(plainJSON(r))
}

// plainJSON encodes v without HTML escaping, which would expand each <, > and & in a payload to six
// bytes.
func plainJSON(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}

// EncodeResponse encodes an RPC response.
func EncodeResponse(b []byte, err error) []byte {
	if err == nil {
		return append([]byte{StatusOK}, b...)
	}
	if isRetryable(err) || errors.Is(err, raftstore.ErrStopped) { // the caller retries at the next leader
		return []byte{statusNotLeader}
	}
	var e *api.Error
	if !errors.As(err, &e) {
		e = problem.Internal(err)
	}
	j, _ := json.Marshal(e) // an api.Error has plain fields only
	return append([]byte{statusError}, j...)
}
