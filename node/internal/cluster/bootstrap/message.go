package bootstrap

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// messageVersion is the protocol version. Messages with another version are rejected.
const messageVersion = 1

// MaxVoters limits Expect, so that the founders fit in one request.
const MaxVoters = 64

// Request kinds.
const (
	askKind     = "ask"     // report your state
	prepareKind = "prepare" // promise to join this bootstrap
	queryKind   = "query"   // report the outcome of a bootstrap
	commitKind  = "commit"  // the bootstrap committed
	releaseKind = "release" // the bootstrap was aborted
)

// Response kinds.
const (
	freeKind     = "free"     // no cluster and no promise
	promisedKind = "promised" // the promise is durable
	busyKind     = "busy"     // promised to Coordinator
	pendingKind  = "pending"  // undecided, or unknown to this node
	abortedKind  = "aborted"  // will never commit; sent only by the coordinator
	formedKind   = "formed"   // part of ClusterID, whose founders are Voters
	doneKind     = "done"     // acknowledged
	refusedKind  = "refused"  // Code gives the reason
)

// Refusal codes.
const (
	CodeCluster = "cluster_name_mismatch"
	CodeNodeID  = "node_id_taken"
	codeNode    = "wrong_node"
	codeExpect  = "expect_mismatch"
	codeInvalid = "invalid"
	codeFailed  = "failed"
)

// message is a request or a response.
type message struct {
	Version     int     `json:"version"`
	Kind        string  `json:"kind"`
	Cluster     string  `json:"cluster"`
	From        uint64  `json:"from,string"`
	FromNode    string  `json:"from_node"`
	To          uint64  `json:"to,string"` // 0 = any node at that address
	ClusterID   ID      `json:"cluster_id"`
	Coordinator uint64  `json:"coordinator,string"`
	Shards      uint32  `json:"shards,omitempty"`
	Voters      []Voter `json:"voters,omitempty"`
	Code        string  `json:"code,omitempty"`
	Text        string  `json:"text,omitempty"`
}

func (m *message) encode() []byte {
	b, err := json.Marshal(m)
	if err != nil {
		panic("form: cannot encode a message: " + err.Error())
	}
	return b
}

func decodeMessage(b []byte) (message, error) {
	var m message
	if err := strict(b, &m); err != nil {
		return m, err
	}
	if m.Version != messageVersion {
		return m, fmt.Errorf("version %d, want %d", m.Version, messageVersion)
	}
	if m.From == 0 || m.FromNode == "" || len(m.Voters) > MaxVoters {
		return m, errors.New("no sender, or too many voters")
	}
	return m, nil
}

// promise validates a prepare request and returns the requested promise. The voters must be
// distinct, and include this node and the coordinator.
func (m *message) promise(me *Identity) (Promise, error) {
	p := Promise{ClusterID: m.ClusterID, Coordinator: m.From, Shards: m.Shards, Voters: slices.Clone(m.Voters)}
	if p.ClusterID.IsZero() || p.Shards == 0 || m.Coordinator != m.From {
		return p, errors.New("no cluster ID, shards or coordinator")
	}
	raftIDs, nodeIDs := map[uint64]bool{}, map[string]bool{}
	for _, v := range p.Voters {
		if v.RaftID == me.RaftID && v.NodeID != me.NodeID {
			return p, fmt.Errorf("the request names this node %q", v.NodeID)
		}
		raftIDs[v.RaftID], nodeIDs[v.NodeID] = true, true
	}
	if len(raftIDs) != len(p.Voters) || len(nodeIDs) != len(p.Voters) || raftIDs[0] || nodeIDs[""] {
		return p, errors.New("voters are not distinct nodes")
	}
	if !raftIDs[me.RaftID] || !raftIDs[m.From] {
		return p, errors.New("this node or the coordinator is not among the voters")
	}
	return p, nil
}
