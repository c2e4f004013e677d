package problem

import "testing"

func TestAgentNotYoursNamesTheCaller(t *testing.T) {
	if e := AgentNotYours("ci", "ann", []string{"ci"}); e.Caller != "ci" {
		t.Errorf("the caller is %q, want ci", e.Caller)
	}
}
