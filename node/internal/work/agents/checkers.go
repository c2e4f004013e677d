package agents

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// judged counts an agent's verdicts on other agents' results.
type judged struct{ Passed, Refused uint64 }

func (j *judged) count(s ledger.Said) {
	switch s {
	case ledger.SaidYes:
		j.Passed++
	case ledger.SaidNo:
		j.Refused++
	}
}

// Checkers returns the agents that check results, ordered by pass rate and then by passes, highest
// first.
func (n *Agents) Checkers() []api.Checker {
	var list []api.Checker
	n.Roster.mu.Lock()
	for id, r := range n.Roster.mu.score {
		if all := r.Passed + r.Refused; all > 0 {
			list = append(list, api.Checker{AgentID: id, Passed: r.Passed, Refused: r.Refused, Rate: float64(r.Passed) / float64(all)})
		}
	}
	n.Roster.mu.Unlock()
	slices.SortFunc(list, func(a, b api.Checker) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(b.Passed, a.Passed), cmp.Compare(a.AgentID, b.AgentID))
	})
	return list[:min(len(list), api.MaxPage)]
}
