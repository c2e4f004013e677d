package fleet

import (
	"strings"

	"github.com/quorate/quorate/ledger/control"
)

// The suite in client/agenttest names its fleet with a prefix and random base32 characters.
const (
	agentTestPrefix   = "agent-test-"
	agentTestRandom   = 26
	agentTestAlphabet = "abcdefghijklmnopqrstuvwxyz234567"
)

// ForAgentTest reports whether a name is that of the temporary fleet of an agent test. The results of its tasks are
// no evidence, so it accepts tasks only while a cluster administrator has reserved it for an agent.
//
// The name decides, and not the reservation, because a replica may apply a task's outcome after the test has ended.
func ForAgentTest(name string) bool {
	random, ok := strings.CutPrefix(name, agentTestPrefix)
	return ok && len(random) == agentTestRandom && strings.Trim(random, agentTestAlphabet) == ""
}

// Owner returns the fleet whose credentials, data classes and budgets apply to the tasks of a fleet. For a running agent
// test, that is the fleet of the tested agent, which it also returns. For any other fleet, it is the fleet itself.
//
// A shared agent gains nothing by naming a closed fleet in its manifest, because it does not serve that fleet.
func (s *Service) Owner(name string) (owner, testedAgent string) {
	if !ForAgentTest(name) {
		return name, ""
	}
	now := s.r.LedgerMillis()
	s.r.Control.View(func(c *control.Control) {
		for _, x := range c.Demands() {
			if x.Fleet == name && (x.EndMillis == 0 || now < x.EndMillis) {
				testedAgent = x.Only
			}
		}
	})
	home := s.LocalHome(testedAgent)
	if home.Fleet == "" || !s.Serves(home.Pool(), home.Fleet) {
		return name, ""
	}
	return home.Fleet, testedAgent
}

// DefaultClass returns the data class of a fleet's tasks that name none.
func (s *Service) DefaultClass(name string) string {
	owner, _ := s.Owner(name)
	if f := s.Of(owner); f != nil {
		return f.DefaultDataClass
	}
	return ""
}
