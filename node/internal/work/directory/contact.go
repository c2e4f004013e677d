package directory

import (
	"bytes"
	"encoding/json"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/spec"
)

// Only the control leader knows when an agent was last heard of, and logging every contact would wear out disks. The
// leader logs the time once, when the agent disconnects or falls silent, even if it holds leases. A new leader shows that
// time, or none until it hears from the agent.

// contactSlackMillis keeps small corrections of the clock from logging a contact again.
const contactSlackMillis = 2_000

// contactUpdate returns the command that brings an agent's logged contact up to date, or nil.
func (n *Directory) contactUpdate(a *control.Agent) ledger.Command {
	r := n.Tracker
	r.mu.Lock()
	view := r.viewOf(a.ID)
	contact, interval := view.contactMillis, max(view.every, n.Cfg.AgentInterval.Milliseconds())
	r.mu.Unlock()
	if contact == 0 {
		return nil
	}
	silent := contact <= r.now()-missedBeats*interval
	var want int64
	if silent || a.State == control.AgentOffline || a.State == control.AgentUnresponsive {
		want = contact + r.ahead()
	}
	if max(want-a.ContactMillis, a.ContactMillis-want) <= contactSlackMillis {
		return nil
	}
	return &control.AgentContact{ID: a.ID, Millis: want}
}

// LastContact returns when an agent was last heard of, in ledger time, or 0 if that is unknown. Only the control leader
// knows it for an agent that is present.
func (r *Tracker) LastContact(a *control.Agent) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if v := r.mu.view[a.ID]; v != nil && v.contactMillis != 0 {
		return v.contactMillis + r.ahead()
	}
	return a.ContactMillis
}

func (n *Directory) logsContacts() bool { return n.FormatOf(spec.ControlShard) >= ledger.Format6 }

// HasGeneratedID reports whether a manifest says that no other process will use its agent ID. The mark is in the
// metadata, because older nodes reject unknown fields.
func HasGeneratedID(manifest []byte) bool {
	if !bytes.Contains(manifest, []byte(`"generated_id"`)) { // avoids decoding thousands of manifests
		return false
	}
	var m struct {
		Metadata struct {
			GeneratedID bool `json:"generated_id"`
		} `json:"metadata"`
	}
	return json.Unmarshal(manifest, &m) == nil && m.Metadata.GeneratedID
}
