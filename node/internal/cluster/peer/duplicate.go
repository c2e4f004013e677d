package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"
)

// A copy of a data directory has the identity of the original, and any incarnation. It differs from a node that has
// moved only in that the original still responds. With Config.OnDuplicate:
//
//   - A connection that responds to a ping is never replaced. A process closes its connection before it dials again, so
//     the newcomer is another process. A silent connection ends after DeadAfter, and the newcomer then takes its place.
//   - A process asks each peer to which it has no connection whether another process has one. A refused handshake would
//     not do, because the node with the largest raft ID never dials.
//   - If each of two processes holds some peers, the younger one stops. The older one stops only if it holds none.
//   - A process that was connected before has not been restored from a copy. When the process that displaced it is
//     gone, its lower incarnation and its address are valid again.

const (
	// identityPrefix marks a bootstrap request as an identity query. Earlier releases reject it as malformed.
	identityPrefix = "identity?"
	// maxKnownProcesses limits the processes remembered per peer.
	maxKnownProcesses = 16
	// pongPoll is how often a newcomer checks for the response of the present connection.
	pongPoll = 10 * time.Millisecond
	// displacedReports is the number of reports in a row after which an older process without connections stops. It
	// leaves that process time to reconnect to its other peers.
	displacedReports = 3
)

// process identifies one run of a node.
type process struct {
	ID           uint64 `json:"id,string"` // random; 0 for an earlier release
	UptimeMillis int64  `json:"uptime_ms"`
}

// knownProcess is a process that has been connected.
type knownProcess struct {
	id   uint64
	addr string // where this node dialled it; empty if the process dialled
}

// identityReport is the response to an identity query.
type identityReport struct {
	Holder      string `json:"holder,omitempty"` // address of the other process that is connected, if any
	HolderOlder bool   `json:"holder_older,omitempty"`
}

func (t *Transport) process() process {
	return process{t.processID, time.Since(t.epoch).Milliseconds()}
}

// recordProcess records the process at the other end of the current connection.
func (r *remote) recordProcess(p process, dialled string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.process = p
	if p.ID != 0 {
		r.mu.processes = slices.DeleteFunc(r.mu.processes, func(k knownProcess) bool { return k.id == p.ID })
		r.mu.processes = append(r.mu.processes, knownProcess{p.ID, dialled})
		r.mu.processes = r.mu.processes[max(0, len(r.mu.processes)-maxKnownProcesses):]
	}
}

// respondingConn pings the peer, and returns its connection once it responds, or nil once it has none.
func (r *remote) respondingConn() *conn {
	c := r.conn.Load()
	if c == nil {
		return nil
	}
	asked := uint64(time.Since(c.t.epoch))
	before := c.lastPong.Load()
	c.ping()
	tick := time.NewTicker(pongPoll)
	defer tick.Stop()
	for {
		select {
		case <-c.done:
			return nil
		case <-tick.C:
		}
		if pong := c.lastPong.Load(); pong >= asked && pong != before {
			return c
		}
	}
}

// refuseDuplicate rejects an inbound main connection while another process responds under the same identity.
func (t *Transport) refuseDuplicate(h *hello) *RefusedError {
	r, _ := t.conn(h.raftID)
	applies := t.cfg.OnDuplicate != nil && h.purpose == forPeer
	if !applies || r == nil || r.respondingConn() == nil {
		return nil
	}
	return &RefusedError{Code: RefusedNodeID, Text: "another process is running as node " + h.nodeID, Local: true}
}

// answerIdentity serves an identity query. It returns nil for a malformed one.
func (t *Transport) answerIdentity(h *hello, request []byte) []byte {
	var asker process
	if json.Unmarshal(bytes.TrimPrefix(request, []byte(identityPrefix)), &asker) != nil {
		return nil
	}
	var report identityReport
	self, _, _ := t.self()
	if r, _ := t.conn(h.raftID); r != nil && h.clusterID == self.ClusterID {
		report = r.identify(h, asker)
	}
	b, _ := json.Marshal(report) // plain fields
	return b
}

// identify compares a process with the connected one, or reinstates it if none is connected.
func (r *remote) identify(h *hello, asker process) identityReport {
	asked := time.Now()
	c := r.respondingConn() // the offer precedes the pong, so the process is known afterwards
	r.installing.Lock()
	defer r.installing.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	known := slices.IndexFunc(r.mu.processes, func(k knownProcess) bool { return k.id == asker.ID })
	switch {
	case r.mu.nodeID != h.nodeID || r.conn.Load() != c:
	case c != nil && r.mu.process.ID != asker.ID:
		uptime := r.mu.process.UptimeMillis + asked.Sub(r.mu.since).Milliseconds()
		return identityReport{Holder: c.nc.RemoteAddr().String(), HolderOlder: uptime > asker.UptimeMillis}
	case c == nil && known >= 0 && r.mu.process.ID != asker.ID:
		r.mu.incarnation = h.incarnation
		if addr := r.mu.processes[known].addr; addr != "" { // the other process may have replaced both addresses
			r.mu.addr = addr
			r.mu.addrs[fromGossip] = addr
		}
	}
	return identityReport{}
}

// watchIdentity queries r while it is disconnected, until r is removed or this process proves to be a duplicate.
func (t *Transport) watchIdentity(r *remote) {
	for displaced := 0; r.ctx.Err() == nil; {
		if c := r.conn.Load(); c != nil {
			<-c.done
			displaced = 0
		}
		select {
		case <-time.After(t.cfg.RedialMax):
		case <-r.ctx.Done():
			return
		}
		report := t.queryIdentity(r)
		displaced++
		if report.Holder == "" || slices.ContainsFunc(t.Peers(), func(p PeerStatus) bool { return p.Up }) {
			displaced = 0
		}
		if report.HolderOlder || displaced == displacedReports {
			name, _ := r.name()
			t.cfg.OnDuplicate(name, report.Holder)
			return
		}
	}
}

// queryIdentity returns the report of a disconnected peer, which is empty if the peer gives none.
func (t *Transport) queryIdentity(r *remote) (report identityReport) {
	r.mu.Lock()
	addrs := r.mu.addrs
	r.mu.Unlock()
	for _, addr := range slices.Compact(addrs[:]) {
		if addr == "" || r.conn.Load() != nil {
			continue
		}
		body, _ := json.Marshal(t.process()) // plain fields
		ctx, cancel := context.WithDeadline(r.ctx, t.cfg.handshakeDeadline())
		response, err := t.CallForm(ctx, addr, append([]byte(identityPrefix), body...))
		cancel()
		if err == nil && json.Unmarshal(response, &report) == nil && report.Holder != "" {
			return report
		}
	}
	return identityReport{}
}
