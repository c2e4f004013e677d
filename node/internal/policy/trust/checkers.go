package trust

import (
	"cmp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/sorting"
)

// Checkers returns the agents that check results, ordered by pass rate and then by passes, highest
// first.
func (t *Tallies) Checkers() []api.Checker {
	var list []api.Checker
	t.mu.Lock()
	for id, r := range t.mu.agents {
		c := r.counts()
		if all := c.Passed + c.Refused; all > 0 {
			list = append(list, api.Checker{AgentID: id, Passed: c.Passed, Refused: c.Refused, Rate: float64(c.Passed) / float64(all)})
		}
	}
	t.mu.Unlock()
	sorting.Func(list, func(a, b api.Checker) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(b.Passed, a.Passed), cmp.Compare(a.AgentID, b.AgentID))
	})
	return list[:min(len(list), api.MaxPage)]
}
