package agents

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Each node samples agent states from the control shard and saves every agent's score at the end of
// each day. For 10,000 agents, a day takes 60 KB in memory and on disk.
const (
	daysFile = "agent_scores.json"
	maxDays  = 30
)

// dayScores holds all agents' scores at the end of a day, in thousandths.
type dayScores struct {
	Day    int64             `json:"day"` // since 1970, UTC
	Scores map[string]uint16 `json:"scores"`
}

const dayMillis = int64(24 * time.Hour / time.Millisecond)

// watched holds the time of the last state sample and the daily scores, oldest first.
type watched struct {
	at   int64 // ms; 0: not yet
	day  int64
	days []dayScores
}

// watchStates adds the time since the last call to each agent's uptime counters, and saves the
// scores when a day ends. It is called periodically.
func (n *Agents) watchStates() {
	now := n.NowMillis()
	day := n.LedgerMillis() / dayMillis
	var stored []ledger.Agent
	var said *feedback
	scores := map[string]uint16{}
	n.Roster.mu.Lock()
	w := &n.Roster.mu.watched
	since, over := float64(now-w.at)/1000, w.day != 0 && day > w.day
	if w.at == 0 {
		since = 0
	}
	w.at = now
	ended := w.day
	w.day = day
	n.Roster.mu.Unlock()
	n.Control.View(func(c *ledger.Control) {
		if stored = c.Agents(); over {
			said = feedbackOf(c, stored)
		}
		n.Roster.mu.Lock()
		defer n.Roster.mu.Unlock()
		for i := range stored {
			x := n.Roster.recordOf(stored[i].ID)
			if x == nil {
				continue
			}
			if x.Watched += since; stored[i].State == ledger.AgentHealthy || stored[i].State == ledger.AgentDraining {
				x.Up += since
			}
			if over {
				s := trustInputs{tally: x.tally, watch: x.watch}
				s.hear(said, stored[i].ID)
				scores[stored[i].ID] = uint16(1000 * score(s.parts()))
			}
		}
	})
	if over {
		n.endDay(dayScores{Day: ended, Scores: scores})
	}
}

// withDay appends a day, keeping the latest maxDays.
func withDay(days []dayScores, d dayScores) []dayScores {
	return append(slices.Clone(days[max(0, len(days)-maxDays+1):]), d)
}

func (n *Agents) endDay(d dayScores) {
	n.Roster.mu.Lock()
	w := &n.Roster.mu.watched
	days := withDay(w.days, d)
	w.days = days
	n.Roster.mu.Unlock()
	if err := n.writeJSON(daysFile, days); err != nil {
		n.Cfg.Logger.Warn("failed to save daily agent scores; a restart may reset them", "layer", "L3", "error", err)
	}
}

func (n *Agents) readDays() {
	var days []dayScores
	if err := n.readJSON(daysFile, &days); err != nil {
		n.Cfg.Logger.Warn("failed to read daily agent scores; starting a new history", "layer", "L3", "error", err)
		return
	}
	n.Roster.mu.Lock()
	defer n.Roster.mu.Unlock()
	n.Roster.mu.watched.days = days[max(0, len(days)-maxDays):]
}

// historyHere serves an agent's score history on the control leader.
func (n *Agents) historyHere(ctx context.Context, q agentsRequest) (api.TrustHistory, error) {
	as, err := n.agentsHere(ctx, q)
	h := api.TrustHistory{AgentID: q.ID, Days: []api.TrustDay{}}
	if err != nil {
		return h, err
	}
	if len(as) == 0 {
		return h, problem.NoAgent(q.ID)
	}
	date := func(day int64) string { return spec.TimeOf(day * dayMillis).Format(time.DateOnly) }
	n.Roster.mu.Lock()
	for _, d := range n.Roster.mu.watched.days {
		if s, ok := d.Scores[q.ID]; ok {
			h.Days = append(h.Days, api.TrustDay{Date: date(d.Day), Score: float64(s) / 1000})
		}
	}
	n.Roster.mu.Unlock()
	h.Days = append(h.Days, api.TrustDay{Date: date(n.LedgerMillis() / dayMillis), Score: n.Judge(as)[0].Score})
	return h, nil
}

// History returns an agent's daily trust scores.
func (n *Agents) History(ctx context.Context, id string) (api.TrustHistory, error) {
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodTrustDays, agentsRequest{ID: id}, n.historyHere)
}
