package ledger

import (
	"fmt"
	"strings"
)

// State is a task's life cycle state. The values are part of the encoding and must not change. The
// ledger never stores StateAssigned. A task whose lease exists only in the shard leader's memory
// stays in StateReady.
type State uint8

// The states.
const (
	StateSubmitted State = iota + 1
	StateAwaitingApproval
	StateReady
	StateAssigned
	StateRunning
	StateCompleted
	StateFailed
	StateCancelled
	StateTimedOut
	StateUnknown
	StateRollingBack
	StateRolledBack

	stateEnd
)

// NumStates bounds arrays indexed by State; index 0 is unused.
const NumStates = int(stateEnd)

// stateNames holds each state's Quorate name, L5 (Coordination Protocol) name and L7 (Transaction
// Protocol) name.
var stateNames = [NumStates][3]string{
	StateSubmitted:        {"submitted", "SUBMITTED", "INTENDED"},
	StateAwaitingApproval: {"awaiting_approval", "SUBMITTED", "INTENDED"},
	StateReady:            {"ready", "SUBMITTED", "APPROVED"},
	StateAssigned:         {"assigned", "ASSIGNED", "APPROVED"},
	StateRunning:          {"running", "IN_PROGRESS", "EXECUTING"},
	StateCompleted:        {"completed", "COMPLETED", "COMPLETED"},
	StateFailed:           {"failed", "FAILED", "FAILED"},
	StateCancelled:        {"cancelled", "CANCELLED", "FAILED"},
	StateTimedOut:         {"timed_out", "TIMED_OUT", "FAILED"},
	StateUnknown:          {"unknown", "IN_PROGRESS", "EXECUTING"},
	StateRollingBack:      {"rolling_back", "FAILED", "ROLLING_BACK"},
	StateRolledBack:       {"rolled_back", "FAILED", "ROLLED_BACK"},
}

// String returns the state's name, or "" for an invalid state.
func (s State) String() string { return s.name(0) }

// L5 returns the state's name in the Coordination Protocol.
func (s State) L5() string { return s.name(1) }

// L7 returns the state's name in the Transaction Protocol.
func (s State) L7() string { return s.name(2) }

func (s State) name(i int) string {
	if s >= stateEnd {
		return ""
	}
	return stateNames[s][i]
}

// Terminal reports whether the task has finished. Only a retry, rollback or manual resolution
// leaves a terminal state.
func (s State) Terminal() bool {
	return s >= StateCompleted && s <= StateTimedOut || s == StateRolledBack
}

// ParseState parses a state name.
func ParseState(name string) (State, error) {
	for s := StateSubmitted; s < stateEnd; s++ {
		if matchesName(name, s.String()) {
			return s, nil
		}
	}
	return 0, fmt.Errorf("ledger: unknown state %q", name)
}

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

// Code is a command's result: OK or the reason for its rejection. The values are part of the
// encoding and must not change.
type Code uint8

// The codes.
const (
	OK                 Code = iota
	KeyReused               // the idempotency key belongs to another request
	NotFound                // no such task or agent
	StaleLease              // the lease with this epoch has ended
	BadState                // not allowed in the current state
	NotDue                  // no effect: the command is early or out of date
	Invalid                 // invalid in any state; see Detail
	Exists                  // the ID or the cluster already exists
	NodeIDTaken             // the node ID belongs to another raft ID
	NodeRemoved             // the raft ID was permanently removed
	NotYetSupported         // this command does not support the feature
	InProgress              // another holder is running the task
	DigestMismatch          // the digest does not match the task's request
	SelfApproval            // the submitter or the agent cannot also be an approver
	AlreadyApproved         // this person has already approved
	NotApprover             // the caller is not an allowed approver
	DeadlinePassed          // the task's deadline has passed
	Irreversible            // the task declares no rollback
	ResultDiffers           // already completed with a different result
	CheckpointStale         // a newer task checkpoint exists
	DependencyMissing       // a task named in after does not exist
	NotAdmitted             // the node was not admitted to the cluster
	MembersBusy             // another node is leaving, or too many joins are pending
	LastMembers             // too few nodes would remain
	ComplianceRefused       // the request violates a rule pack bound to the fleet
	TooManyDependents       // the dependency has the maximum number of dependents
	UpgradeNotFinished      // the shard's format is older than this command
	HandoffOpen             // the task already has an open offer; Detail has its ID
	HandoffOver             // the offer is no longer open
	NotReceiver             // the offer is addressed to someone else
	InLine                  // the reservation is queued
	Reserved                // another owner holds the resource, and Reserve.Now is set
	CircularWait            // waiting would deadlock
	ReservationsFull        // the shard has the maximum number of reservations
	MailboxFull             // a mailbox, document or outlet limit was reached
	NotJudged               // the result must pass the task's gate; see Judged
	NotVerifier             // the task names another person as its verifier; Detail has the name
	StepDiffers             // the task has a different step of that name
	StepTooLarge            // a value or file exceeds a size limit
	TooManySteps            // the task has the maximum number of steps or unread signals
	TaskFinished            // a finished task receives no signal or answer
	AlreadyAnswered         // the question was answered or has timed out
	IsQuestion              // the signal's name is a question, which needs an AnswerStep

	codeEnd
)

var codeNames = []string{"ok", "idempotency_key_reused", "not_found", "stale_lease", "bad_state", "not_due", "invalid", "exists",
	"node_id_taken", "node_removed", "not_yet_supported", "in_progress", "digest_mismatch", "self_approval", "already_approved", "not_an_approver",
	"deadline_passed", "irreversible", "result_differs", "checkpoint_stale", "dependency_missing",
	"not_admitted", "membership_change_under_way", "too_few_nodes_left", "compliance_refused",
	"too_many_dependents", "upgrade_not_finished",
	"duplicate", "handoff_over", "not_the_receiver",
	"in_line", "reserved", "circular_wait", "too_many_reservations", "mailbox_full", "not_judged",
	"not_the_verifier",
	"step_differs", "step_too_large", "too_many_steps", "task_finished", "already_answered", "is_question"}

// String returns the stable name used in errors and records.
func (c Code) String() string { return word(codeNames, uint8(c)) }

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
