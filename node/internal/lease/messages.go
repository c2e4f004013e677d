package lease

import (
	"time"

	"github.com/quorate/quorate/ledger"
)

// MaxSeats bounds the agents served by one node.
const MaxSeats = 100_000

// MaxWait is how long a call may wait for a task, or for its end.
const MaxWait = 60 * time.Second

// DeskInterval is how often the node looks which tasks of its desks are due.
const DeskInterval = 100 * time.Millisecond

// NodeRef is a node as others have to know it.
type NodeRef struct {
	RaftID   uint64 `json:"raft_id,string"`
	NodeID   string `json:"node_id"`
	PeerAddr string `json:"peer_addr"`
}

// Unconfirmed is a lease that its node did not say arrived.
type Unconfirmed struct {
	ID    ledger.TaskID
	Node  uint64
	Epoch uint64
	Early bool // the lease may still be in transit, so "not held" does not end it
}

// RenewRequest is start, renew or progress on its way to the desk.
type RenewRequest struct {
	ID       ledger.TaskID `json:"id"`
	Agent    string        `json:"agent"`
	Node     uint64        `json:"node"`
	Epoch    uint64        `json:"epoch"`
	Start    bool          `json:"start,omitempty"`
	Progress []byte        `json:"progress,omitempty"`
	Verb     string        `json:"verb"`
	Hold     int64         `json:"hold_ms,omitempty"` // for so long, if the task says less
}

// Limits of a lease request.
const (
	MaxLeases = 1024
)

// Stolen is a lease on its way to the node of an idle agent.
type Stolen struct {
	ID          ledger.TaskID `json:"id"`
	Epoch       uint64        `json:"epoch"`
	LeaseMillis int64         `json:"lease_ms"`
	Attempt     uint32        `json:"attempt"`
	Logged      bool          `json:"logged,omitempty"`
	Theft       *Theft        `json:"theft,omitempty"`
}

// Depth is how much of a capability waits on a node.
type Depth struct {
	Capability string `json:"c"`
	Queued     int    `json:"n"`
	Oldest     int64  `json:"t"`
}
