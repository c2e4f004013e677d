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
	"github.com/quorate/quorate/node/internal/work/lease"
)

// Each node counts attempt outcomes per agent from the events of its own shards. Ranking uses the
// local counts, and "agent get" shows the control leader's. The counts are saved to a file with
// each shard's log index, so entries replayed after a restart are not counted twice and nodes
// arrive at the same totals.
//
// Replicating the counts would cost another row write per completion. Rebuilding them from the
// journals at startup would take a minute per gigabyte.
const (
	countsFile  = "agents.json"
	countsTurns = 6 // saveLoop ticks between saves; a crash can lose 30 s of counts
)

// counts tracks the progress of attempt counting.
type counts struct {
	since          int64             // when counting began
	upto           map[uint32]uint64 // log index, by shard
	counted, saved uint64            // attempts counted in total, and at the last save
	resumed        bool              // the file was read
	early          [][]ledger.Event  // events applied before the file was read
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

// record holds an agent's statistics.
type record struct {
	tally
	watch
	judged
	last int64 // last completion seen by this process, in ms; 0: none

	streak *streak // failures since then; nil: none
}

// kept returns a snapshot to save, or nil if nothing has changed.
func (r *tracker) kept() *keptCounts {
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

// resume loads the saved counts, if any, and then counts the events buffered during startup.
func (r *tracker) resume(k *keptCounts) {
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

// applied counts the attempt outcomes in the events of one log entry.
func (r *tracker) applied(events []ledger.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.mu.resumed {
		r.mu.early = append(r.mu.early, slices.Clone(events))
		return
	}
	r.count(events)
}

// count updates the statistics from events. Call with the lock held.
func (r *tracker) count(events []ledger.Event) {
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

// recordOf returns an agent's statistics, creating them if necessary. It returns nil if the agent
// limit is reached. Call with the lock held.
func (r *tracker) recordOf(agent string) *record {
	t := r.mu.score[agent]
	if t == nil && len(r.mu.score) < lease.MaxAgents {
		t = &record{}
		r.mu.score[agent] = t
	}
	return t
}

// saveCounts saves the counts if they have changed.
func (n *Agents) saveCounts() {
	k := n.Roster.kept()
	if k == nil {
		return
	}
	if err := n.writeJSON(countsFile, k); err != nil {
		n.Cfg.Logger.Warn("failed to save agent statistics; a restart may reset them", "layer", "L3", "error", err)
	}
}

// readCounts loads the saved counts and daily scores.
func (n *Agents) readCounts() {
	var k *keptCounts
	if err := n.readJSON(countsFile, &k); err != nil {
		k = nil
		n.Cfg.Logger.Warn("failed to read agent statistics; starting from zero", "layer", "L3", "error", err)
	}
	n.Roster.resume(k)
	n.readDays()
}

// readJSON decodes a JSON file in the data directory into v. A missing file is not an error.
func (n *Agents) readJSON(name string, v any) error {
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

// writeJSON replaces a JSON file in the data directory.
func (n *Agents) writeJSON(name string, v any) error {
	b, err := json.Marshal(v)
	if err == nil {
		err = files.FS{FS: n.Cfg.FS}.Replace(filepath.Join(n.Cfg.DataDir, name), b)
	}
	return err
}
