package problem

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
)

// ErrShort reports a truncated or malformed frame from a peer.
var ErrShort = errors.New("short or malformed frame")

// notLeaderMsg is the text of ErrNotLeader. It is also sent between nodes.
const notLeaderMsg = "this node does not lead the shard"

// ErrNotLeader is returned by a local handler after leadership has moved. The caller should retry.
var ErrNotLeader = errors.New(notLeaderMsg)

// These interfaces match raftstore.ErrStopped and raftstore.ErrCorrupt. Importing raftstore would link
// Pebble into every program and test that uses the catalogue.
type (
	storeStopped interface{ StoreStopped() }
	storeCorrupt interface{ StoreCorrupt() }
)

// From converts any error to an API error.
func From(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	if errors.As(err, new(storeStopped)) {
		return nodeStopping.Errorf("this node is stopping")
	}
	return Internal(err)
}

// Internal reports an unexpected error. If damaged data caused it, the hint gives the remedy.
func Internal(err error) *api.Error {
	e := internal.Errorf("%v", err)
	if errors.As(err, new(storeCorrupt)) {
		return e.WithHint("the node's data is damaged. With peers, it repairs itself; on a single node, %s", RescueNode)
	}
	return e
}

// FromOrNil is like From, but returns nil for a nil error.
func FromOrNil(err error) *api.Error {
	if err == nil {
		return nil
	}
	return From(err)
}

var (
	requestInterrupted = declare(entry{
		code: "request_interrupted", status: 503, layer: 2, retry: api.RetrySameKey,
		meaning: "The node began to stop, or the caller closed the connection, before the request finished. A change may have been made.",
		hint:    "retry on another node with the same idempotency key (or epoch)",
	})
)

// OfRequest returns the error to report for a request that failed with err. If ctx has ended,
// the caller may still be listening, and must not get an empty success.
func OfRequest(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case cause == nil:
		return err
	case errors.As(cause, new(*api.Error)): // the token was revoked
		return cause
	case errors.As(err, new(*api.Error)):
		return err
	}
	return requestInterrupted.Errorf("the request was interrupted before it finished")
}
