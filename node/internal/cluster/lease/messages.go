package lease

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// MaxAgents is the maximum number of agents that one node serves.
const MaxAgents = 100_000

// MaxWait is the longest that a call may wait for a task to arrive or finish.
const MaxWait = 60 * time.Second

// TimerInterval is the polling interval for lease table timers.
const TimerInterval = 100 * time.Millisecond

// NodeRef identifies a node and its peer address.
type NodeRef struct {
	RaftID   uint64 `json:"raft_id,string"`
	NodeID   string `json:"node_id"`
	PeerAddr string `json:"peer_addr"`
}

// Unconfirmed is a lease whose receipt the agent's node has not confirmed.
type Unconfirmed struct {
	ID            ledger.TaskID
	Node          uint64
	Epoch         uint64
	GrantedMillis int64 // local time
	Early         bool  // the lease may still be in transit, so a "not held" response does not end it
}

// RenewRequest carries a start, renewal or progress report to the shard leader.
type RenewRequest struct {
	ID       ledger.TaskID `json:"id"`
	Agent    string        `json:"agent"`
	Node     uint64        `json:"node"`
	Epoch    uint64        `json:"epoch"`
	Start    bool          `json:"start,omitempty"`
	Progress []byte        `json:"progress,omitempty"`
	Verb     string        `json:"verb"`
	Hold     int64         `json:"hold_ms,omitempty"` // requested lease duration; used if longer than the task's own
}

// Limits of a lease request.
const (
	MaxLeases = 1024
)

// WireGrant is the wire form of a lease that is sent between nodes.
type WireGrant struct {
	ID          ledger.TaskID  `json:"id"`
	Epoch       uint64         `json:"epoch"`
	LeaseMillis int64          `json:"lease_ms"`
	Attempt     uint32         `json:"attempt"`
	Logged      bool           `json:"logged,omitempty"`
	HasSteps    bool           `json:"has_steps,omitempty"`
	Theft       *StealInfo     `json:"theft,omitempty"`
	Isolation   task.Isolation `json:"isolation,omitempty"`
	DelayMillis int64          `json:"delay_ms,omitempty"` // see Grant
}

// Depth describes one of a node's queues. Older releases send one for each capability, without fleet or band.
type Depth struct {
	Fleet      string     `json:"f,omitempty"`
	Band       sched.Band `json:"b,omitempty"`
	Started    bool       `json:"s,omitempty"`
	Weight     int        `json:"w,omitempty"` // of the fleet
	Capability string     `json:"c"`
	Queued     int        `json:"n"`
	Oldest     int64      `json:"t"`
	Unclaimed  bool       `json:"u,omitempty"` // no idle agent has taken the oldest task, so busy agents may prefetch
}
