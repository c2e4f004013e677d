package fleet

import "strings"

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
