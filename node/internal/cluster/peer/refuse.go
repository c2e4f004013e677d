package peer

import (
	"fmt"
	"net"
	"sync"
	"time"
)

// layer is the Agent OSI layer reported in this package's errors and logs.
const layer = "L5"

// checkHello validates a peer's hello and returns nil if it is acceptable. The parameter dialled is true for
// outbound connections.
func (t *Transport) checkHello(h *hello, dialled bool) *RefusedError {
	self, _, open := t.self()
	no := func(code RefusalCode, format string, args ...any) *RefusedError {
		return &RefusedError{Code: code, Text: fmt.Sprintf(format, args...), Local: true}
	}
	if h.version != protocolVersion {
		return no(RefusedVersion, "unsupported protocol version %d; this node uses %d", h.version, protocolVersion)
	}
	if h.cluster != self.Cluster {
		return no(RefusedCluster, "this node belongs to cluster %q, not %q", self.Cluster, h.cluster)
	}
	if h.purpose == forForm {
		return nil // the bootstrap protocol checks identity itself
	}
	if !open {
		return no(RefusedNotFormed, "this node is not part of a cluster yet")
	}
	switch {
	case h.clusterID != self.ClusterID:
		return no(RefusedClusterID, "this node is part of cluster %x, not %x, though both are named %q", self.ClusterID, h.clusterID, self.Cluster)
	case !dialled && h.wanted != self.RaftID:
		return no(RefusedWrongNode, "this is node %q (raft ID %x), not raft ID %x", self.NodeID, self.RaftID, h.wanted)
	case h.raftID == self.RaftID:
		return no(RefusedNodeID, "raft ID %x is already used by this node; check that two nodes do not use copies of one data directory", h.raftID)
	case h.nodeID == self.NodeID:
		return no(RefusedNodeID, "node ID %q is already used by this node", h.nodeID)
	case !dialled && h.purpose == forPeer && h.raftID > self.RaftID:
		return no(RefusedDirection, "the node with the smaller raft ID must open the connection")
	}
	for id, r := range *t.peers.Load() {
		name, incarnation := r.name()
		switch {
		case id == h.raftID && name != "" && name != h.nodeID:
			return no(RefusedNodeID, "raft ID %x belongs to node %q, not %q", id, name, h.nodeID)
		case id != h.raftID && name == h.nodeID:
			return no(RefusedNodeID, "node ID %q belongs to raft ID %x, not %x", name, id, h.raftID)
		case id == h.raftID && h.incarnation != 0 && h.incarnation < incarnation:
			return no(RefusedRolledBack, "stale data directory: incarnation %d of node %q is older than %d. Restore the latest copy, or run `quorate node remove`, then `quorate node add` with a new node", h.incarnation, name, incarnation)
		}
	}
	if err := t.cfg.Admit(h.raftID, h.nodeID); err != nil {
		return no(RefusedAdmission, "%s", err.Error())
	}
	return nil
}

// noteRefusal records a rejection in the peer's status and logs it, at most once per refusalLogInterval
// for each host and code.
func (t *Transport) noteRefusal(r *RefusedError, h *hello) {
	if h != nil {
		if p := (*t.peers.Load())[h.raftID]; p != nil {
			p.recordFailure(r.Addr, r)
		}
	}
	host, _, err := net.SplitHostPort(r.Addr)
	if err != nil {
		host = r.Addr
	}
	if !t.refusals.allow(host, r.Code) {
		return
	}
	attrs := []any{"layer", layer, "peer", r.Addr, "code", r.Code.String(), "reason", r.Text, "refused_here", r.Local}
	if h != nil {
		attrs = append(attrs, "node_id", h.nodeID, "raft_id", fmt.Sprintf("%x", h.raftID))
	}
	if r.Code == RefusedNotFormed || r.Code == RefusedBusy { // transient
		t.cfg.Logger.Debug("peer connection refused", attrs...)
		return
	}
	t.cfg.Logger.Warn("peer connection refused", attrs...)
}

const (
	refusalLogInterval = 10 * time.Second // minimum log interval per host and code
	refusalEntries     = 256              // host and code pairs tracked; about 20 KiB
)

type refusalKey struct {
	host string
	code RefusalCode
}

// refusalLog rate-limits log messages.
type refusalLog struct {
	mu struct {
		sync.Mutex
		last map[refusalKey]time.Time
	}
}

func (l *refusalLog) allow(host string, code RefusalCode) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	k, now := refusalKey{host, code}, time.Now()
	if last, ok := l.mu.last[k]; ok && now.Sub(last) < refusalLogInterval {
		return false
	}
	if l.mu.last == nil || len(l.mu.last) >= refusalEntries {
		l.mu.last = make(map[refusalKey]time.Time)
	}
	l.mu.last[k] = now
	return true
}
