package cause

// Code is a cause. The values are stored, so add new ones at the end.
type Code uint8

// The causes. docs/reference/task-causes.md describes them.
const (
	None Code = iota // no error, or an error from before format 7
	Reported
	Cancelled
	ReleasedByParent
	CancelledWhileRunning
	Rejected
	Superseded
	DependencyFailed
	TooManyDependents
	DeadlinePassed
	AgentLost
	LeaseExpired
	AttemptTimeout
	Restored
	GateFailed
	CheckFailed
	StepBackoff
	RollbackFailed
	UndoBlocked
	RetryNeedsChoice
	StaleRun
	Outage
	Unreadable
	BudgetSpent
	end
)

var names = [end]string{
	Reported:              "reported",
	Cancelled:             "cancelled",
	ReleasedByParent:      "released_by_parent",
	CancelledWhileRunning: "cancelled_while_running",
	Rejected:              "rejected",
	Superseded:            "superseded",
	DependencyFailed:      "dependency_failed",
	TooManyDependents:     "too_many_dependents",
	DeadlinePassed:        "deadline_passed",
	AgentLost:             "agent_lost",
	LeaseExpired:          "lease_expired",
	AttemptTimeout:        "attempt_timeout",
	Restored:              "restored",
	GateFailed:            "gate_failed",
	CheckFailed:           "check_failed",
	StepBackoff:           "step_backoff",
	RollbackFailed:        "rollback_failed",
	UndoBlocked:           "undo_blocked",
	RetryNeedsChoice:      "retry_needs_choice",
	StaleRun:              "stale_run",
	Outage:                "outage",
	Unreadable:            "unreadable",
	BudgetSpent:           "budget_spent",
}

// Valid reports whether c is a known cause other than None.
func (c Code) Valid() bool { return c > None && c < end }

// String returns the name of c in the API, or "" if c is not valid.
func (c Code) String() string {
	if !c.Valid() {
		return ""
	}
	return names[c]
}

// Matches reports whether c is the cause of a task, given the name of its recorded cause and its error.
func (c Code) Matches(recorded, message string) bool {
	if recorded != "" {
		return recorded == c.String()
	}
	return c.matchesLegacy(message)
}
