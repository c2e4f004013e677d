package problem

import (
	"errors"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/raftstore"
)

// ErrShort reports a truncated or malformed frame from a peer.
var ErrShort = errors.New("short or malformed frame")

// notLeaderMsg is the text of ErrNotLeader. It is also sent between nodes.
const notLeaderMsg = "this node does not lead the shard"

// ErrNotLeader is returned by a local handler after leadership has moved. The caller should retry.
var ErrNotLeader = errors.New(notLeaderMsg)

// From converts any error to an API error.
func From(err error) *api.Error {
	var e *api.Error
	if errors.As(err, &e) {
		return e
	}
	if errors.Is(err, raftstore.ErrStopped) {
		return nodeStopping.errorf("this node is stopping")
	}
	return Internal(err)
}

// FromOrNil is like From, but returns nil for a nil error.
func FromOrNil(err error) *api.Error {
	if err == nil {
		return nil
	}
	return From(err)
}
