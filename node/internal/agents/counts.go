package agents

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/lease"
)

// What agents' attempts came to is counted by each node for itself, from the
// events of the shards that it has; ranking goes by that, and agent get shows the
// control leader's. The counts are kept in a file, with how far in each shard's log
// they go: what is applied again after a restart is not counted twice, and another
// leader has counted the same.
//
// Rejected: tallies in the replicated state, for each completion would change a
// row more; and reading the journals again at each start, which takes a minute a
// gigabyte.
const (
	countsFile  = "agents.json"
	countsTurns = 6 // of noteLoop: after a crash, what was counted for half a minute may be missing
)

// counts is how far a roster has counted.
type counts struct {
	since          int64             // when it began
	upto           map[uint32]uint64 // log index, by shard
	counted, saved uint64            // attempts: in all, and when the file was written
	resumed        bool              // the file was read
	early          [][]ledger.Event  // applied before
}

type keptCounts struct {
	Since  int64                `json:"since_ms"`
	Upto   map[uint32]uint64    `json:"upto"` // log index, by shard
	Agents map[string]keptTally `json:"agents"`
}

type keptTally struct {
	Completed uint64 `json:"c,omitempty"`
	Failed    uint64 `json:"f,omitempty"`
	Lost      uint64 `json:"l,omitempty"`

	Up      float64 `json:"u,omitempty"` // seconds
	Watched float64 `json:"w,omitempty"`

	Passed  uint64 `json:"p,omitempty"`
	Refused uint64 `json:"r,omitempty"`
}

// record is what an agent's attempts came to.
type record struct {
	tally
	watch
	judged
	last int64 // ms: when it completed one, as counted by this process; 0: not yet

	streak *streak // failures since then; nil: none
}

// kept is what the file gets, nil if it would be the same as before.
func (r *roster) kept() *keptCounts {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.counted == r.mu.saved {
		return nil
	}
	r.mu.saved = r.mu.counted
	k := &keptCounts{Since: r.mu.since, Upto: maps.Clone(r.mu.upto), Agents: make(map[string]keptTally, len(r.mu.score))}
	for agent, t := range r.mu.score {
		k.Agents[agent] = keptTally{t.Completed, t.Failed, t.Lost, math.Round(t.Up), math.Round(t.Watched), t.Passed, t.Refused}
	}
	return k
}

// resume goes on from what a former process counted, if there is any, and counts
// what was applied meanwhile.
func (r *roster) resume(k *keptCounts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if k != nil {
		r.mu.since = k.Since
		maps.Copy(r.mu.upto, k.Upto)
		for agent, t := range k.Agents {
			r.mu.score[agent] = &record{tally: tally{t.Completed, t.Failed, t.Lost}, watch: watch{t.Up, t.Watched}, judged: judged{t.Passed, t.Refused}}
		}
	}
	r.mu.resumed = true
	for _, e := range r.mu.early {
		r.count(e)
	}
	r.mu.early = nil
}

// applied counts what the events of one log entry say of agents' attempts.
func (r *roster) applied(events []ledger.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.mu.resumed {
		r.mu.early = append(r.mu.early, slices.Clone(events))
		return
	}
	r.count(events)
}

// count is applied with the lock held.
func (r *roster) count(events []ledger.Event) {
	shard, index := events[0].ID.Shard(), events[0].Index
	if index <= r.mu.upto[shard] {
		return // applied again after a restart
	}
	r.mu.upto[shard] = index
	now := int64(0)
	for i := range events {
		e := &events[i]
		if e.Agent == "" || e.Said == ledger.SaidReleased {
			continue
		}
		t := r.recordOf(e.Agent)
		if t == nil {
			continue
		}
		r.mu.counted++
		t.judged.count(e.Said)
		switch {
		case e.Said == ledger.SaidWait: // a result that is being checked
		case e.Settled && e.State == ledger.StateCompleted:
			if t.Completed++; now == 0 {
				now = r.now()
			}
			t.last, t.streak = now, nil
		case e.Settled:
			t.Failed++
			t.streak = t.streak.extended(e.Capability)
		case e.From == ledger.StateReady || e.From == ledger.StateRunning:
			switch e.State {
			case ledger.StateReady, ledger.StateSubmitted, ledger.StateFailed, ledger.StateUnknown:
				t.Lost++
			}
		}
	}
}

// recordOf is an agent's record, a new one if it has none; nil: there are too many. Call
// with the lock held.
func (r *roster) recordOf(agent string) *record {
	t := r.mu.score[agent]
	if t == nil && len(r.mu.score) < lease.MaxSeats {
		t = &record{}
		r.mu.score[agent] = t
	}
	return t
}

// keepCounts writes the file, if anything was counted since.
func (n *Agents) keepCounts() {
	k := n.Roster.kept()
	if k == nil {
		return
	}
	if err := n.writeNote(countsFile, k); err != nil {
		n.Cfg.Logger.Warn("agents' counts are not kept: after a restart they begin anew", "layer", "L3", "error", err)
	}
}

// readCounts goes on from the file.
func (n *Agents) readCounts() {
	var k *keptCounts
	if err := n.readNote(countsFile, &k); err != nil {
		k = nil
		n.Cfg.Logger.Warn("agents' counts can't be read: they begin anew", "layer", "L3", "error", err)
	}
	n.Roster.resume(k)
	n.readDays()
}

// readNote reads JSON from a file of the data directory into v, if there is one.
func (n *Agents) readNote(name string, v any) error {
	fs, path := files.FS{FS: n.Cfg.FS}, filepath.Join(n.Cfg.DataDir, name)
	there, err := fs.Exists(path)
	if err != nil || !there {
		return err
	}
	b, err := fs.Read(path)
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// writeNote replaces such a file.
func (n *Agents) writeNote(name string, v any) error {
	b, err := json.Marshal(v)
	if err == nil {
		err = files.FS{FS: n.Cfg.FS}.Replace(filepath.Join(n.Cfg.DataDir, name), b)
	}
	return err
}
