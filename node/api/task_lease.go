package api

import "cmp"

// AsLease returns a held task as the lease that its holder received, so that the holder can resume
// it. Handoff and Pitfalls stay empty, because a Task has neither.
func (t *Task) AsLease() Lease {
	return Lease{TaskID: t.TaskID, Epoch: t.Epoch, FleetID: t.FleetID, Action: t.Action, Target: t.Target,
		Description: t.Description, Input: t.Input, Context: t.Context, Priority: t.Priority, Guarantee: t.Guarantee,
		Attempt: t.Attempts, LeaseSeconds: t.LeaseSeconds, IdempotencyKey: cmp.Or(t.IdempotencyKey, t.TaskID),
		Deadline: t.Deadline, SessionID: t.SessionID, ParentTaskID: t.ParentTaskID, Traceparent: cmp.Or(t.AttemptTraceparent, t.Traceparent), Tracestate: t.Tracestate,
		Checkpoint: t.Checkpoint, AttemptTimeoutSeconds: t.AttemptTimeoutSeconds, Affinity: t.Affinity, Customer: t.Customer}
}
