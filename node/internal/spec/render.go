package spec

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// ControlShard stores the cluster's nodes, agents and rules. All other shards store tasks.
const ControlShard = 0

// TimeOf converts a ledger timestamp to a UTC time.
func TimeOf(millis int64) time.Time { return time.UnixMilli(millis).UTC() }

// TimePtr is like TimeOf, but returns a pointer, which is nil for 0.
func TimePtr(millis int64) *time.Time {
	if millis == 0 {
		return nil
	}
	t := TimeOf(millis)
	return &t
}

// StateNames returns a comma-separated list of all task states.
func StateNames() string {
	s := ""
	for st := ledger.StateSubmitted; st.String() != ""; st++ {
		if s != "" {
			s += ", "
		}
		s += st.String()
	}
	return s
}

// RenderSpec converts a task specification to its API form.
func RenderSpec(s *task.Spec) api.TaskSpec {
	retries := int(s.Retry.MaxRetries)
	t := api.TaskSpec{FleetID: s.Fleet, Action: s.Action, Target: s.Target, Description: s.Description,
		Input: s.Input, Context: s.Context, Priority: s.Priority.String(), Guarantee: s.Guarantee.String(),
		IdempotencyKey: shard.PlainKey(s.Key), Deadline: TimePtr(s.DeadlineMillis), NotBefore: TimePtr(s.NotBeforeMillis),
		LeaseSeconds: float64(s.LeaseMillis) / 1000, Reversible: s.Reversible, Rollback: s.Rollback, Verify: s.Verify,
		Approval: s.Approval, Compliance: s.Compliance, SessionID: s.Session, Customer: s.Customer(),
		Affinity: s.Affinity, AffinityWaitSeconds: float64(s.AffinityWaitMillis) / 1000,
		RetryPolicy: &api.RetryPolicy{MaxRetries: &retries, Backoff: s.Retry.Backoff.String(),
			InitialDelaySeconds: float64(s.Retry.InitialDelayMillis) / 1000, MaxDelaySeconds: float64(s.Retry.MaxDelayMillis) / 1000}}
	t.Traceparent, t.Tracestate, t.Context = TraceOf(s.Context)
	for _, id := range s.After {
		t.After = append(t.After, id.String())
	}
	if !s.Parent.IsZero() {
		t.ParentTaskID = s.Parent.String()
	}
	return t
}

// DeclaredHash returns the request digest of a Submit or Declare command.
func DeclaredHash(c ledger.Command) [32]byte {
	if d, ok := c.(*task.Declare); ok {
		return d.RequestHash
	}
	return c.(*task.Submit).RequestHash
}

// DeclaredID returns the task ID of a command that creates a task.
func DeclaredID(c ledger.Command) ledger.TaskID {
	switch c := c.(type) {
	case *task.Declare:
		return c.ID
	case *task.Sealed:
		return c.ID()
	}
	return c.(*task.Submit).ID
}

// DeclaredSpec returns the task specification of a command that creates a task.
func DeclaredSpec(c ledger.Command) *task.Spec {
	switch c := c.(type) {
	case *task.Declare:
		return &c.Spec
	case *task.Sealed:
		return &c.Open().Spec
	}
	return &c.(*task.Submit).Spec
}

// TaskID parses a task ID and checks that its shard exists in this cluster.
func (l *Limits) TaskID(s string) (ledger.TaskID, error) {
	id, err := ledger.ParseTaskID(s)
	if err != nil {
		return id, problem.BadTaskID(s)
	}
	if id.Shard() == ControlShard || id.Shard() >= l.Shards() {
		return id, problem.TaskNotFound.TaskErrorf(s, "task %s names shard %d, which this cluster does not have", s, id.Shard())
	}
	return id, nil
}
