package directory

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// A silent agent may be busy, for example with a long build. An agent therefore counts as healthy
// while it holds a valid lease, which its node reports on its behalf. The exception is an agent
// that declares or sends heartbeats: it is lost after missedBeats intervals. An agent with a
// session is lost when its connection ends; see also keepalive.go.

const missedBeats = 3

// heartbeatPolicy records whether and how often an agent sends heartbeats.
type heartbeatPolicy struct {
	beats bool   // the agent has sent at least one heartbeat
	every int64  // interval in the manifest, in ms; 0: none
	of    uint64 // the agent incarnation whose manifest gave the interval
}

// MissedHeartbeats is the state reason of an agent that stopped sending heartbeats and thus loses its leases. Nodes
// compare against this exact text, and older releases use it for every unresponsive agent.
const MissedHeartbeats = "silent for three heartbeats"

// silentHolders returns liveness reports for the local agents that hold a lease but have neither a session nor
// a report in the given list.
func (n *Directory) silentHolders(heard []livenessReport, holders []string) (list []livenessReport) {
	known := make(map[string]struct{}, len(heard))
	for i := range heard {
		known[heard[i].Agent] = struct{}{}
	}
	for _, agent := range holders {
		if _, ok := known[agent]; !ok && !n.sessions.Connected(agent) {
			list = append(list, livenessReport{Agent: agent, Node: n.ID.NodeID, Holds: true})
		}
	}
	return list
}

// MarkUnresponsive marks agents as unresponsive if they have been silent for too long, and logs their last
// contact. The control leader calls it periodically.
func (n *Directory) MarkUnresponsive() {
	interval := n.Cfg.AgentInterval.Milliseconds()
	logsContacts := n.logsContacts()
	var cmds []ledger.Command
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if c := n.contactUpdate(a); c != nil && logsContacts {
				cmds = append(cmds, c)
			}
			if a.State != control.AgentHealthy && a.State != control.AgentDraining {
				return
			}
			if reason := n.Tracker.silent(a, interval); reason != "" {
				cmds = append(cmds, &control.AgentState{ID: a.ID, State: control.AgentUnresponsive, Reason: reason})
			}
		})
	})
	if len(cmds) > 0 {
		n.DoLocal(n.Ctx, spec.ControlShard, cmds)
	}
}

// silent returns why an agent is unresponsive, or "" if it is not.
func (r *Tracker) silent(a *control.Agent, interval int64) string {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.viewOf(a.ID)
	if v.of != a.Incarnation {
		v.of, v.every = a.Incarnation, PromisedMillis(a.Manifest)
	}
	// Loads are broadcast to all nodes, so a new leader can tell from them which agents send
	// heartbeats.
	_, told := r.mu.loads[a.ID]
	limit := missedBeats * interval
	if v.every > 0 {
		limit = missedBeats * v.every
	}
	switch {
	case v.open-v.lastMillis >= keepaliveTimeout.Milliseconds():
		return missedKeepalives
	case max(v.lastMillis, v.open) > now-limit:
		return ""
	case v.beats || told || v.every > 0:
		return MissedHeartbeats
	case v.holds > now-limit:
		return ""
	}
	return fmt.Sprintf("silent for %v, and holds nothing", time.Duration(limit)*time.Millisecond)
}

// PromisedMillis returns the heartbeat interval in a manifest, or 0.
func PromisedMillis(manifest []byte) int64 {
	if !bytes.Contains(manifest, []byte(`"heartbeat_seconds"`)) { // avoids decoding thousands of manifests
		return 0
	}
	var m api.Manifest
	if json.Unmarshal(manifest, &m) != nil {
		return 0
	}
	return int64(m.Heartbeat * 1000)
}
