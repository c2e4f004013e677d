package task

import "github.com/quorate/quorate/ledger/internal/enum"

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

func (p Priority) String() string { return enum.Name(priorityNames, uint8(p)) }

// ParsePriority parses a priority name.
func ParsePriority(name string) (Priority, error) {
	i, err := enum.Parse("priority", priorityNames, name)
	return Priority(i), err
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

func (b Backoff) String() string { return enum.Name(backoffNames, uint8(b)) }

// ParseBackoff parses a backoff name.
func ParseBackoff(name string) (Backoff, error) {
	i, err := enum.Parse("backoff", backoffNames, name)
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

func (r Reason) String() string { return enum.Name(reasonNames, uint8(r)) }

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

func (r Resolution) String() string { return enum.Name(resolutionNames, uint8(r)) }

// ParseResolution parses a resolution name.
func ParseResolution(name string) (Resolution, error) {
	i, err := enum.Parse("resolution", resolutionNames[1:], name)
	return Resolution(i + 1), err
}

var roleNames = []string{"", "verify", "rollback", "saga", "check"}

func (r Role) String() string { return enum.Name(roleNames, uint8(r)) }
