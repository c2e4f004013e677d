package peer

import (
	"errors"
	"fmt"
)

// Errors of Call, Notify and SendSnapshot that callers branch on.
var (
	// ErrPeerDown means that there is no connection. The message was not delivered.
	ErrPeerDown = errors.New("peer: not connected")
	// ErrCallLost means that the request was sent, but the connection broke or the context was done
	// before a response arrived. The request may have been executed.
	ErrCallLost = errors.New("peer: call lost, outcome unknown")
	// ErrOverloaded means that a local or remote queue is full. The message was not delivered.
	ErrOverloaded = errors.New("peer: overloaded")
	// ErrTooLarge means that the message exceeds MaxFrameBytes. It was not delivered.
	ErrTooLarge = errors.New("peer: message exceeds the frame size limit")
	// ErrClosed means that the transport is closed. The message was not delivered.
	ErrClosed = errors.New("peer: closed")
)

// CodeInternal is the code for handler errors that are not a *RemoteError.
const CodeInternal = "internal"

// RemoteError is an error returned by a remote handler. If the handler returns a *RemoteError, its
// Code and Text are preserved.
type RemoteError struct {
	Code string // stable, snake_case
	Text string
}

func (e *RemoteError) Error() string { return "peer: remote: " + e.Code + ": " + e.Text }

// RefusalCode identifies why a handshake was rejected.
type RefusalCode uint8

// Rejection reasons. The values are part of the wire format.
const (
	RefusedVersion    RefusalCode = 1  // different protocol version
	RefusedCluster    RefusalCode = 2  // different cluster name
	RefusedClusterID  RefusalCode = 3  // same cluster name, different cluster ID
	RefusedNotFormed  RefusalCode = 4  // not part of a cluster yet; retry later
	RefusedWrongNode  RefusalCode = 5  // another node listens at this address
	RefusedNodeID     RefusalCode = 6  // the node ID belongs to another raft ID, or the reverse
	RefusedDirection  RefusalCode = 7  // only the smaller raft ID may dial
	RefusedAdmission  RefusalCode = 8  // rejected by Config.Admit
	RefusedBusy       RefusalCode = 9  // too many connections; retry later
	RefusedRolledBack RefusalCode = 10 // stale incarnation: the data directory was copied or restored
	RefusedMalformed  RefusalCode = 11 // invalid hello
	RefusedIdentity   RefusalCode = 12 // authentication failed; see Guard
)

var refusalNames = [...]string{"", "protocol_version", "cluster_name_mismatch", "cluster_id_mismatch", "not_formed", "wrong_node",
	"node_id_taken", "wrong_direction", "not_admitted", "busy", "rolled_back", "malformed", "identity"}

// String returns the stable snake_case name.
func (c RefusalCode) String() string {
	if int(c) < len(refusalNames) && c > 0 {
		return refusalNames[c]
	}
	return fmt.Sprintf("refusal_%d", uint8(c))
}

// RefusedError reports a rejected handshake. Local is true if this node rejected it.
type RefusedError struct {
	Addr  string
	Code  RefusalCode
	Text  string
	Local bool
}

func (e *RefusedError) Error() string {
	who := "by " + e.Addr
	if e.Local {
		who = "by this node for " + e.Addr
	}
	return fmt.Sprintf("peer: connection refused %s: %s: %s", who, e.Code, e.Text)
}
