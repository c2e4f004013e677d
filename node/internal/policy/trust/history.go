package trust

import (
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

const dayMillis = int64(24 * time.Hour / time.Millisecond)

func dayOf(millis int64) uint32 { return uint32(millis / dayMillis) }

// endDay stores the previous day's score of each agent whose score has changed since it was last stored. It
// acts only on the control leader, and only after midnight.
func (s *Service) endDay() {
	today := dayOf(s.r.LedgerMillis())
	if leader, _ := s.r.Leaders.Of(spec.ControlShard); leader != s.r.ID.RaftID {
		s.day = today
	}
	if today <= s.day || !s.isReplicated() {
		return
	}
	var changed []control.Tally
	s.r.Control.View(func(c *control.Control) {
		scorer := s.Scorer(c)
		c.EachAgent(func(_ int, a *control.Agent) {
			d := control.DayScore{Day: today - 1, Score: uint32(math.Round(1000 * scorer.inputs(a.ID).score()))}
			m, _ := c.Tally(a.ID, 0)
			last := len(m.Days) - 1
			if last < 0 && dayOf(a.RegisteredMillis) < today || last >= 0 && m.Days[last].Score != d.Score {
				changed = append(changed, control.Tally{Agent: a.ID, Days: []control.DayScore{d}})
			}
		})
	})
	for part := range slices.Chunk(changed, maxBatchAgents) {
		if !s.do(s.r.Ctx, &control.ScoresPut{Tallies: part}) {
			return
		}
	}
	s.day = today
}

// History returns an agent's daily scores, ending with its current score.
func (s *Service) History(agent string, current float64) api.TrustHistory {
	now := s.r.LedgerMillis()
	var stored []control.DayScore
	s.r.Control.View(func(c *control.Control) { stored = s.measurements(c, agent, now).Days })
	return api.TrustHistory{AgentID: agent, Days: daysOf(stored, dayOf(now), current)}
}

// daysOf returns the scores of today and of up to control.MaxScoreDays past days. A day without a stored score
// gets the score of the day before.
func daysOf(stored []control.DayScore, today uint32, current float64) (days []api.TrustDay) {
	add := func(day uint32, score float64) {
		days = append(days, api.TrustDay{Date: spec.TimeOf(int64(day) * dayMillis).Format(time.DateOnly), Score: score})
	}
	for i, d := range stored {
		end := today
		if i+1 < len(stored) {
			end = min(end, stored[i+1].Day)
		}
		for day := max(d.Day, today-control.MaxScoreDays); day < end; day++ {
			add(day, float64(d.Score)/1000)
		}
	}
	add(today, current)
	return days
}
