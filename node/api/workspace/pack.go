package workspace

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// MaxPackBytes is the largest handoff context that a node accepts.
const MaxPackBytes = 64 << 10

// State is the state_snapshot of a coding agent's handoff context. The names of its first three fields
// follow other tools' handoff formats.
type State struct {
	Files  []string `json:"files_modified"`
	Branch string   `json:"branch,omitempty"`
	Commit string   `json:"last_commit,omitempty"`

	Request    string    `json:"request,omitempty"`         // the prompts, if a summary has replaced them as the description
	Transcript string    `json:"transcript_path,omitempty"` // on the host of the workspace
	Ref        string    `json:"snapshot_ref,omitempty"`    // git ref with the exact uncommitted files, in the repository of the workspace
	Captured   time.Time `json:"captured_at,omitzero"`      // time of Diff; zero if sharing is off
	Omitted    []string  `json:"diff_omits,omitempty"`      // changed files that are not in Diff, each with the reason
	Altered    []string  `json:"diff_alters,omitempty"`     // files whose patch in Diff is not exact, because of redaction
	Diff       string    `json:"diff,omitempty"`            // uncommitted changes, as a patch against Commit
}

// StateOf decodes the snapshot of p. It returns the zero State if the snapshot has another format.
func StateOf(p api.Pack) (s State) {
	if json.Unmarshal(p.Snapshot, &s) != nil {
		return State{}
	}
	return s
}

// JSON encodes s as the snapshot of a handoff context.
func (s State) JSON() json.RawMessage {
	b, _ := json.Marshal(s) // strings and times of the local clock always encode
	return b
}

// Saved decodes the handoff context that a hook saved as a checkpoint. It returns false for any other
// checkpoint.
func Saved(c *api.Checkpoint) (p api.Pack, ok bool) {
	if c == nil || json.Unmarshal(c.State, &p) != nil {
		return p, false
	}
	return p, p.Workspace != "" && p.Memory != nil
}

// Merge combines the context of an offer with a saved one. It keeps the offer's summary and notes, and the
// newer of the two states. The offer may already contain an earlier version of saved. Merge returns false
// if the offer has a state of its own, which cannot be combined.
func Merge(offer, saved api.Pack) (api.Pack, bool) {
	old, state := StateOf(offer), StateOf(saved)
	merged := offer.Workspace != "" || len(offer.Snapshot) > 0
	switch {
	case merged && (offer.Workspace != saved.Workspace || old.Files == nil):
		return offer, false
	case merged && old.Captured.After(state.Captured):
		return offer, true
	case offer.Description == "" || merged && old.Request == "" && saved.Description != "":
		offer.Description = saved.Description
	case saved.Description != "":
		state.Request = saved.Description
	}
	offer.Workspace, offer.Snapshot = saved.Workspace, saved.Snapshot
	if state.Request != "" {
		offer.Snapshot = state.JSON()
	}
	var m api.PackMemory
	for _, from := range []*api.PackMemory{saved.Memory, offer.Memory} {
		if from != nil {
			m = api.PackMemory{Decisions: union(m.Decisions, from.Decisions), Pitfalls: union(m.Pitfalls, from.Pitfalls), Pending: union(m.Pending, from.Pending)}
		}
	}
	offer.Memory = &m
	return offer, true
}

func union(list, more []api.Note) []api.Note {
	for _, n := range more {
		if !slices.Contains(list, n) {
			list = append(list, n)
		}
	}
	return list
}

// ForOffer is like [Merge], but leaves out the diff, and then all of saved, if the result would be too large
// for an offer. The receiver still gets both from the checkpoint.
func ForOffer(offer, saved api.Pack) api.Pack {
	p, _ := Merge(offer, saved)
	if !fits(p) {
		state := StateOf(p)
		state.Diff, state.Omitted, state.Captured = "", []string{"the diff is in the task's checkpoint"}, time.Time{}
		p.Snapshot = state.JSON()
	}
	if !fits(p) {
		return offer
	}
	return p
}

func fits(p api.Pack) bool {
	b, err := json.Marshal(p)
	return err == nil && len(b) <= MaxPackBytes
}
