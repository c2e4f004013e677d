package cause

import "strings"

// matchesLegacy recognizes the errors that were stored before format 7. The ledger replays old logs with these rules,
// so they must not change, even if the messages do.
func (c Code) matchesLegacy(message string) bool {
	switch c {
	case ReleasedByParent:
		return strings.HasSuffix(message, " no longer needs it")
	case CancelledWhileRunning:
		return message == "cancelled while it ran"
	case Rejected:
		return strings.HasPrefix(message, "rejected by ")
	case DependencyFailed:
		return strings.HasPrefix(message, "the task it waited for")
	case DeadlinePassed:
		return strings.HasPrefix(message, "the deadline passed") || strings.HasPrefix(message, "the task ended as timed_out")
	case AgentLost, LeaseExpired, AttemptTimeout:
		return message == c.String()
	case CheckFailed:
		return strings.HasPrefix(message, "its check ") || strings.HasPrefix(message, "the check returned no verdict")
	case StepBackoff:
		return strings.HasPrefix(message, `step "`) && strings.Contains(message, `" failed (backoff): `)
	case RollbackFailed:
		return strings.HasPrefix(message, "rollback_failed")
	case Outage: // or a budget
		return strings.Contains(message, "(deferred: ") || strings.Contains(message, "(no longer deferred: ")
	case Unreadable:
		return strings.Contains(message, "step_differs") || strings.Contains(message, "invalid_value")
	case UndoBlocked:
		return strings.Contains(message, " cannot be undone: ")
	case RetryNeedsChoice:
		return strings.Contains(message, "retry_needs_choice: the run restarted with a new state")
	}
	return false
}
