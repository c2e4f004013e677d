package proxy

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// Parameters of holds, in milliseconds.
const (
	maxHoldWait   = 60_000  // a call waits for a hold this long at most, and is otherwise rejected at once
	probeInterval = 30_000  // between the probes of a longer hold
	probeGrace    = 5_000   // after the delay, a probe that was not rejected in this time has succeeded
	holdLinger    = 600_000 // a hold without calls is forgotten this long after the delay
	releasePace   = 25      // between the calls that waited, so that a new 429 can stop the rest
)

// maxHolds limits the holds of one credential. A new one replaces the one that ends first.
const maxHolds = 256

// hold is the state of the calls for one model of a credential, after the origin asked clients to back
// off. Nodes exchange it as a notification. Times are ledger time in Unix milliseconds.
type hold struct {
	Credential string `json:"credential"`
	Version    int64  `json:"version"` // time of the credential's last update
	Model      string `json:"model,omitempty"`
	Status     int    `json:"status,omitempty"`
	Since      int64  `json:"since,omitempty"`   // first rejection
	Last       int64  `json:"last"`              // latest rejection
	Until      int64  `json:"until,omitempty"`   // end of the requested delay
	Probe      int64  `json:"probe,omitempty"`   // the next call after this time goes to the origin
	Probing    bool   `json:"probing,omitempty"` // a probe has started after the delay; the hold ends at Probe

	// Ended reports that a probe that started at Last has succeeded. All ends the holds of every model.
	Ended bool `json:"ended,omitempty"`
	All   bool `json:"all,omitempty"`
}

// heldCalls is a hold and the calls that wait for it.
type heldCalls struct {
	hold
	changed  chan struct{} // closed and replaced at each change
	released atomic.Int64  // calls that have left since the hold ended
}

// holdTable holds this node's view of all holds.
type holdTable struct {
	active atomic.Bool // false if the table is empty, so that other calls take no lock
	mu     sync.Mutex
	list   map[string]map[string]*heldCalls // by credential and model
}

func (h *hold) over(now int64) bool { return h.Probing && now >= h.Probe || now > h.Until+holdLinger }

// remove ends a hold. The caller must hold t.mu.
func (t *holdTable) remove(h *heldCalls) {
	close(h.changed)
	if delete(t.list[h.Credential], h.Model); len(t.list[h.Credential]) == 0 {
		delete(t.list, h.Credential)
	}
	t.active.Store(len(t.list) > 0)
}

// apply merges an observation of this node or another.
func (t *holdTable) apply(x hold) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x.Ended {
		for _, h := range t.list[x.Credential] {
			if x.All || h.Model == x.Model && h.Version <= x.Version && h.Last <= x.Last {
				t.remove(h)
			}
		}
		return
	}
	h := t.list[x.Credential][x.Model]
	switch {
	case h == nil:
		t.insert(x)
		return
	case x.Version < h.Version || x.Version == h.Version && x.Last < h.Last:
		return
	case x.Version == h.Version:
		x.Since = min(x.Since, h.Since)
	}
	close(h.changed)
	h.hold, h.changed = x, make(chan struct{})
}

func (t *holdTable) insert(x hold) {
	if models := t.list[x.Credential]; len(models) >= maxHolds {
		var first *heldCalls
		for _, h := range models {
			if first == nil || h.Until < first.Until {
				first = h
			}
		}
		t.remove(first)
	}
	if t.list == nil {
		t.list = map[string]map[string]*heldCalls{}
	}
	if t.list[x.Credential] == nil {
		t.list[x.Credential] = map[string]*heldCalls{}
	}
	t.list[x.Credential][x.Model] = &heldCalls{hold: x, changed: make(chan struct{})}
	t.active.Store(true)
}

// turn is a call's position with respect to a hold.
type turn struct {
	hold
	probe   bool // the call goes ahead as the probe
	of      *heldCalls
	changed <-chan struct{}
}

// enter returns false if nothing holds back a call. If a probe is due, it makes the call the probe.
func (t *holdTable) enter(credential string, version int64, model string, now int64) (turn, bool) {
	if !t.active.Load() {
		return turn{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.list[credential][model]
	if h == nil || h.Version > version {
		return turn{}, false
	}
	if h.Version < version || h.over(now) {
		t.remove(h)
		return turn{}, false
	}
	probe := now >= h.Probe
	if probe && now >= h.Until {
		h.Probing, h.Probe = true, now+probeGrace
	} else if probe {
		h.Probe = nextProbe(now, h.Until)
	}
	return turn{h.hold, probe, h, h.changed}, true
}

// nextProbe returns the time of the next probe. A delay that calls can wait for is honored in full.
func nextProbe(now, until int64) int64 {
	if until-now <= maxHoldWait {
		return until
	}
	return now + probeInterval
}

// expire deletes the holds that are over.
func (t *holdTable) expire(now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, models := range t.list {
		for _, h := range models {
			if h.over(now) {
				t.remove(h)
			}
		}
	}
}

// describe returns the holds of a credential that was last updated at version, sorted by model.
func (t *holdTable) describe(credential string, version, now int64) (list []api.CredentialHold) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.list[credential] {
		if h.Version == version && !h.over(now) {
			list = append(list, api.CredentialHold{Model: h.Model, Status: h.Status, Since: spec.TimeOf(h.Since), Until: spec.TimeOf(h.Until), Probe: spec.TimeOf(h.Probe)})
		}
	}
	slices.SortFunc(list, func(a, b api.CredentialHold) int { return cmp.Compare(a.Model, b.Model) })
	return list
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
