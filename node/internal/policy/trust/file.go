package trust

import (
	"cmp"
	"path/filepath"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/files"
)

// Files in the data directory. Before ledger format 3, countsFile holds the node's counts, in the layout of
// earlier releases. Afterwards it holds only the attempts that were pending at shutdown. Only earlier
// releases write daysFile.
const (
	countsFile = "agents.json"
	daysFile   = "agent_scores.json"
)

type savedCounts struct {
	Since   int64                 `json:"since_ms"`
	Upto    map[uint32]uint64     `json:"upto"` // for each shard, the last log index covered
	Agents  map[string]savedTally `json:"agents"`
	Pending []savedAttempt        `json:"pending,omitempty"`
}

type savedTally struct {
	Completed uint64  `json:"c,omitempty"`
	Failed    uint64  `json:"f,omitempty"`
	Lost      uint64  `json:"l,omitempty"`
	Up        float64 `json:"u,omitempty"` // seconds
	Watched   float64 `json:"w,omitempty"`
	Passed    uint64  `json:"p,omitempty"`
	Refused   uint64  `json:"r,omitempty"`
}

type savedAttempt struct {
	Shard   uint32  `json:"s"`
	Index   uint64  `json:"i"`
	Agent   string  `json:"a"`
	Outcome outcome `json:"o"`
	N       uint32  `json:"n"`

	Millis     int64              `json:"t,omitempty"`
	Capability string             `json:"c,omitempty"`
	Version    string             `json:"v,omitempty"`
	Holder     string             `json:"h,omitempty"` // empty in the files of earlier releases, which have no Kind
	Kind       control.ResultKind `json:"k,omitempty"`
}

type savedDay struct {
	Day    uint32            `json:"day"`
	Scores map[string]uint32 `json:"scores"`
}

// saved returns the content of the counts file, or nil if nothing has changed.
func (t *Tallies) saved() *savedCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.mu.unsaved {
		return nil
	}
	t.mu.unsaved = false
	k := &savedCounts{Since: t.mu.since, Upto: map[uint32]uint64{}, Agents: map[string]savedTally{}}
	for id, log := range t.mu.shards {
		k.Upto[id] = log.applied
		for _, a := range log.pending {
			if t.mu.replicated && !a.agent.forgotten {
				k.Pending = append(k.Pending, savedAttempt{id, a.index, a.agent.Agent, a.outcome, a.n, a.millis, a.of.capability, a.of.version, a.of.holder.Agent, a.kind})
			}
		}
	}
	for agent, r := range t.mu.agents {
		if c := r.counts(); !t.mu.replicated {
			k.Agents[agent] = savedTally{c.Completed, c.Failed, c.Lost, seconds(r.UpMillis), seconds(r.WatchedMillis), c.Passed, c.Refused}
		}
	}
	return k
}

// resume loads the saved counts and daily scores into tallies that are still empty.
func (t *Tallies) resume(k *savedCounts, days []savedDay, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.since = k.Since
	for id, index := range k.Upto {
		t.shard(id).applied = index
	}
	for agent, x := range k.Agents {
		if r := t.recordOf(agent); r != nil {
			r.Counts = control.Counts{Completed: x.Completed, Failed: x.Failed, Lost: x.Lost, Passed: x.Passed, Refused: x.Refused}
			r.Evidence, r.modified = control.CountedEvidence(r.Counts, now), true
			r.UpMillis, r.WatchedMillis = int64(x.Up*1000), int64(x.Watched*1000)
		}
	}
	for _, a := range k.Pending {
		r, holder := t.recordOf(a.Agent), t.recordOf(cmp.Or(a.Holder, a.Agent))
		if r == nil || holder == nil || a.Outcome > uncounted {
			continue
		}
		if a.Holder == "" && a.Outcome <= wrong {
			a.Kind = [...]control.ResultKind{control.ResultGood, control.ResultBad, control.ResultBad, noResult, noResult, control.ResultWrong}[a.Outcome]
		}
		of := &subject{cmp.Or(a.Capability, control.AnyCapability), &standing{holder: holder, version: a.Version}, ""}
		t.shard(a.Shard).add(attempt{a.Index, a.Millis, r, of, a.Outcome, a.Kind, a.N})
	}
	for _, d := range days[max(0, len(days)-control.MaxScoreDays):] {
		for agent, score := range d.Scores {
			if r := t.mu.agents[agent]; r != nil {
				r.Days = append(r.Days, control.DayScore{Day: d.Day, Score: score})
			}
		}
	}
}

func (s *Service) readFiles() {
	fs, dir := files.FS{FS: s.r.Cfg.FS}, s.r.Cfg.DataDir
	var k *savedCounts
	var days []savedDay
	if err := fs.ReadJSON(filepath.Join(dir, daysFile), &days); err != nil {
		days = nil
		s.r.Cfg.Logger.Warn("failed to read daily agent scores; ignoring the file", "layer", "L3", "error", err)
	}
	if err := fs.ReadJSON(filepath.Join(dir, countsFile), &k); err != nil {
		s.r.Cfg.Logger.Warn("failed to read agent statistics; ignoring the file", "layer", "L3", "error", err)
	} else if k != nil {
		s.resume(k, days, s.started)
	}
}

func (s *Service) save() {
	if k := s.saved(); k != nil {
		if err := (files.FS{FS: s.r.Cfg.FS}).WriteJSON(filepath.Join(s.r.Cfg.DataDir, countsFile), k); err != nil {
			s.r.Cfg.Logger.Warn("failed to save agent statistics; a restart may lose recent attempts", "layer", "L3", "error", err)
		}
	}
}
