package ledger

import (
	"fmt"
	"strings"
)

// Priority orders ready tasks.
type Priority uint8

// The priorities.
const (
	PriorityLow Priority = iota
	PriorityNormal
	PriorityHigh
	PriorityCritical
)

var priorityNames = []string{"low", "normal", "high", "critical"}

func (p Priority) String() string { return word(priorityNames, uint8(p)) }

// ParsePriority parses a priority name.
func ParsePriority(name string) (Priority, error) {
	i, err := parseWord("priority", priorityNames, name)
	return Priority(i), err
}

// Guarantee is a task's delivery guarantee. It determines what happens if the task's agent
// disappears.
type Guarantee uint8

// The guarantees.
const (
	BestEffort Guarantee = iota + 1
	AtLeastOnce
	ExactlyOnce
)

var guaranteeNames = []string{"", "best_effort", "at_least_once", "exactly_once"}
var guaranteeAliases = []string{"", "atp-1", "atp-2", "atp-3"}

func (g Guarantee) String() string { return word(guaranteeNames, uint8(g)) }

// ParseGuarantee parses a guarantee name or its Transaction Protocol alias.
func ParseGuarantee(name string) (Guarantee, error) {
	i, err := parseWord("guarantee", guaranteeNames[1:], name)
	if err != nil {
		alias, aerr := parseWord("guarantee", guaranteeAliases[1:], name)
		if aerr != nil {
			return 0, err
		}
		i = alias
	}
	return Guarantee(i + 1), nil
}

// Backoff is how the delay between attempts grows.
type Backoff uint8

// The backoff strategies.
const (
	BackoffExponential Backoff = iota
	BackoffLinear
	BackoffFixed
)

var backoffNames = []string{"exponential", "linear", "fixed"}

func (b Backoff) String() string { return word(backoffNames, uint8(b)) }

// ParseBackoff parses a backoff name.
func ParseBackoff(name string) (Backoff, error) {
	i, err := parseWord("backoff", backoffNames, name)
	return Backoff(i), err
}

// Reason explains why a lease ended without a report from its holder.
type Reason uint8

// The reasons.
const (
	ReasonLeaseExpired   Reason = iota // the lease was not renewed in time
	ReasonAgentLost                    // the holder closed its connection or deregistered
	ReasonAttemptTimeout               // the attempt exceeded [Terms.AttemptMillis]; since format 3
)

var reasonNames = []string{"lease_expired", "agent_lost", "attempt_timeout"}

func (r Reason) String() string { return word(reasonNames, uint8(r)) }

// Resolution is a person's ruling on a task with an unknown outcome.
type Resolution uint8

// The resolutions.
const (
	ResolveCompleted  Resolution = iota + 1 // the effect happened
	ResolveNotDone                          // the effect did not happen
	ResolveRolledBack                       // the effect was undone
	resolutionEnd
)

var resolutionNames = []string{"", "completed", "not-done", "rolled-back"}

func (r Resolution) String() string { return word(resolutionNames, uint8(r)) }

// ParseResolution parses a resolution name.
func ParseResolution(name string) (Resolution, error) {
	i, err := parseWord("resolution", resolutionNames[1:], name)
	return Resolution(i + 1), err
}

var roleNames = []string{"", "verify", "rollback", "saga", "check"}

func (r Role) String() string { return word(roleNames, uint8(r)) }

// AgentStatus is the state of an agent.
type AgentStatus uint8

// The agent states. AgentGone appears only in the event for a deregistered agent and is never
// stored.
const (
	AgentHealthy AgentStatus = iota + 1
	AgentDraining
	AgentUnresponsive
	AgentOffline
	AgentGone
)

var agentStatusNames = []string{"", "healthy", "draining", "unresponsive", "offline", "gone"}

func (s AgentStatus) String() string { return word(agentStatusNames, uint8(s)) }

func word(names []string, i uint8) string {
	if int(i) >= len(names) {
		return ""
	}
	return names[i]
}

func parseWord(what string, names []string, name string) (int, error) {
	for i, n := range names {
		if matchesName(name, n) {
			return i, nil
		}
	}
	return 0, fmt.Errorf("ledger: unknown %s %q", what, name)
}

// matchesName reports whether written matches word, ignoring case, surrounding space and the difference
// between - and _.
func matchesName(written, word string) bool {
	return written == word || strings.EqualFold(strings.ReplaceAll(strings.TrimSpace(written), "-", "_"), strings.ReplaceAll(word, "-", "_"))
}
