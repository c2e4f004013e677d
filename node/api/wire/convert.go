package wire

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
)

// ProblemOf converts e to a protobuf message. It returns nil if e is nil.
func ProblemOf(e *api.Error) *pb.Problem {
	if e == nil {
		return nil
	}
	return &pb.Problem{Status: int32(e.Status), Layer: int32(e.Layer), Code: e.Code, Retry: string(e.Retry), Detail: validUTF8(e.Detail), Hint: validUTF8(e.Hint),
		TaskId: e.Task, State: e.State, RetryAfterMs: int64(e.After)}
}

// ErrorOf is the inverse of [ProblemOf].
func ErrorOf(p *pb.Problem) *api.Error {
	if p == nil {
		return nil
	}
	e := api.Errorf(int(p.Status), int(p.Layer), p.Code, api.Retry(p.Retry), "%s", p.Detail)
	e.Hint, e.Task, e.State, e.After = p.Hint, p.TaskId, p.State, int(p.RetryAfterMs)
	return e
}

func timeOf(t *timestamppb.Timestamp) *time.Time {
	if t == nil {
		return nil
	}
	v := t.AsTime()
	return &v
}

func stamp(t *time.Time) *timestamppb.Timestamp {
	if t == nil {
		return nil
	}
	return timestamppb.New(*t)
}

// specOf converts a task from the generated type. messageOf is its inverse.
func specOf(t *pb.TaskSpec) api.TaskSpec {
	s := api.TaskSpec{Action: t.Action, Target: t.Target, Input: t.Input, IdempotencyKey: t.IdempotencyKey, Priority: t.Priority,
		Guarantee: t.Guarantee, LeaseSeconds: t.LeaseSeconds, FleetID: t.FleetId, Description: t.Description, Context: t.Context,
		Deadline: timeOf(t.Deadline), NotBefore: timeOf(t.NotBefore), After: t.After, Reversible: t.Reversible, Rollback: t.Rollback,
		Verify: t.Verify, Approval: t.Approval, Compliance: t.Compliance, CreatorTaskID: t.CreatorTaskId,
		SessionID: t.SessionId, ParentTaskID: t.ParentTaskId,
		Snapshot: t.Snapshot, OnDependencyFailure: t.OnDependencyFailure, Traceparent: t.Traceparent, Tracestate: t.Tracestate, Gate: t.Gate, AttemptTimeoutSeconds: t.AttemptTimeoutSeconds,
		Affinity: t.Affinity, AffinityWaitSeconds: t.AffinityWaitSeconds, Customer: t.Customer}
	if l := t.Limit; l != nil {
		s.Limit = &api.TaskLimit{Name: l.Name, Key: l.Key}
	}
	if r := t.RetryPolicy; r != nil {
		s.RetryPolicy = &api.RetryPolicy{Backoff: r.Backoff, InitialDelaySeconds: r.InitialDelaySeconds, MaxDelaySeconds: r.MaxDelaySeconds}
		if r.MaxRetries != nil {
			n := int(*r.MaxRetries)
			s.RetryPolicy.MaxRetries = &n
		}
	}
	return s
}

func messageOf(s *api.TaskSpec) *pb.TaskSpec {
	t := &pb.TaskSpec{Action: s.Action, Target: s.Target, Input: s.Input, IdempotencyKey: s.IdempotencyKey, Priority: s.Priority,
		Guarantee: s.Guarantee, LeaseSeconds: s.LeaseSeconds, FleetId: s.FleetID, Description: s.Description, Context: s.Context,
		Deadline: stamp(s.Deadline), NotBefore: stamp(s.NotBefore), After: s.After, Reversible: s.Reversible, Rollback: s.Rollback,
		Verify: s.Verify, Approval: s.Approval, Compliance: s.Compliance, CreatorTaskId: s.CreatorTaskID,
		SessionId: s.SessionID, ParentTaskId: s.ParentTaskID,
		Snapshot: s.Snapshot, OnDependencyFailure: s.OnDependencyFailure, Traceparent: validUTF8(s.Traceparent), Tracestate: validUTF8(s.Tracestate), Gate: s.Gate, AttemptTimeoutSeconds: s.AttemptTimeoutSeconds,
		Affinity: s.Affinity, AffinityWaitSeconds: s.AffinityWaitSeconds, Customer: s.Customer}
	if l := s.Limit; l != nil {
		t.Limit = &pb.TaskLimit{Name: l.Name, Key: l.Key}
	}
	if r := s.RetryPolicy; r != nil {
		t.RetryPolicy = &pb.RetryPolicy{Backoff: r.Backoff, InitialDelaySeconds: r.InitialDelaySeconds, MaxDelaySeconds: r.MaxDelaySeconds}
		if r.MaxRetries != nil {
			n := int32(*r.MaxRetries)
			t.RetryPolicy.MaxRetries = &n
		}
	}
	return t
}

// from fills m from the generated type and modifies x. message is its inverse.
func (m *SessionRequest) from(x *pb.SessionRequest) {
	m.Settle = make([]api.Settlement, min(len(x.Settle), api.MaxBatch+1))
	for i := range m.Settle {
		s := x.Settle[i]
		m.Settle[i] = api.Settlement{TaskID: s.TaskId, Epoch: s.Epoch, Verdict: verdictOf(s.Failed || s.NotDone, s.InDoubt, s.Release),
			Result: s.Result, Error: s.Error, NoRetry: s.NoRetry, NotDone: s.NotDone, Unreadable: s.Unreadable, Outage: s.Outage, Limited: s.Limited, OutputPatch: s.OutputPatch, RetryAfterSeconds: s.RetryAfterSeconds}
	}
	x.Settle = nil
	proto.Reset(&m.SessionRequest)
	proto.Merge(&m.SessionRequest, x)
}

func (m *SessionRequest) message() *pb.SessionRequest {
	x := proto.Clone(&m.SessionRequest).(*pb.SessionRequest)
	for i := range m.Settle {
		s := &m.Settle[i]
		x.Settle = append(x.Settle, &pb.Settlement{TaskId: s.TaskID, Epoch: s.Epoch, Failed: s.Verdict != "complete", InDoubt: inDoubt(s),
			Result: s.Result, Error: s.Error, NoRetry: s.NoRetry, NotDone: s.NotDone, Unreadable: s.Unreadable, Outage: s.Outage, Limited: s.Limited, OutputPatch: s.OutputPatch, Release: s.Verdict == api.VerdictRelease, RetryAfterSeconds: s.RetryAfterSeconds})
	}
	return x
}

func (m *SessionResponse) message() *pb.SessionResponse {
	x := proto.Clone(&m.SessionResponse).(*pb.SessionResponse)
	for i := range m.Tasks {
		x.Tasks = append(x.Tasks, taskOf(&m.Tasks[i]))
	}
	return x
}

// unixMicros encodes a time that every task has, without the allocation of a nested message. The zero time is 0.
func unixMicros(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMicro()
}

func timeOfMicros(micros int64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}

// taskOf converts a lease to the generated type. leaseOf is its inverse.
func taskOf(l *api.Lease) *pb.Task {
	t := &pb.Task{TaskId: l.TaskID, Epoch: l.Epoch, FleetId: validUTF8(l.FleetID), Action: validUTF8(l.Action), Target: validUTF8(l.Target), Description: validUTF8(l.Description),
		Input: l.Input, Context: l.Context, Priority: l.Priority, Guarantee: l.Guarantee, Attempt: int32(l.Attempt), LeaseSeconds: l.LeaseSeconds,
		SessionId: validUTF8(l.SessionID), ParentTaskId: l.ParentTaskID, IdempotencyKey: validUTF8(l.IdempotencyKey), Deadline: stamp(l.Deadline), Traceparent: l.Traceparent, Tracestate: l.Tracestate,
		AttemptTimeoutSeconds: l.AttemptTimeoutSeconds, Affinity: validUTF8(l.Affinity), LedgerFormat: int32(l.LedgerFormat),
		LeaseExpiresUnixMicros: unixMicros(l.ExpiresAt), Customer: validUTF8(l.Customer)}
	if c := l.Checkpoint; c != nil {
		t.Checkpoint = &pb.Checkpoint{Version: c.Version, State: c.State, AgentId: validUTF8(c.AgentID), Epoch: c.Epoch, SavedAt: stamp(c.SavedAt)}
	}
	if h := l.Handoff; h != nil {
		t.Handoff = &pb.Told{HandoffId: h.HandoffID, WrittenBy: validUTF8(h.WrittenBy), WrittenAt: stamp(h.WrittenAt), Context: h.Context, EarlierHandoffIds: h.Earlier}
	}
	for i := range l.Pitfalls {
		p := &l.Pitfalls[i]
		t.Pitfalls = append(t.Pitfalls, &pb.Pitfall{PitfallId: p.PitfallID, Tool: p.Tool, Error: p.Error, WrittenBy: validUTF8(p.WrittenBy), Fix: p.Fix, FixBy: validUTF8(p.FixBy), Reports: uint32(p.Reports)})
	}
	return t
}

func leaseOf(t *pb.Task) api.Lease {
	l := api.Lease{TaskID: t.TaskId, Epoch: t.Epoch, FleetID: t.FleetId, Action: t.Action, Target: t.Target, Description: t.Description,
		Input: t.Input, Context: t.Context, Priority: t.Priority, Guarantee: t.Guarantee, Attempt: int(t.Attempt), LeaseSeconds: t.LeaseSeconds,
		IdempotencyKey: t.IdempotencyKey, SessionID: t.SessionId, ParentTaskID: t.ParentTaskId, Deadline: timeOf(t.Deadline), Traceparent: t.Traceparent, Tracestate: t.Tracestate,
		AttemptTimeoutSeconds: t.AttemptTimeoutSeconds, Affinity: t.Affinity, LedgerFormat: int(t.LedgerFormat),
		ExpiresAt: timeOfMicros(t.LeaseExpiresUnixMicros), Customer: t.Customer}
	if c := t.Checkpoint; c != nil {
		l.Checkpoint = &api.Checkpoint{Version: c.Version, State: c.State, AgentID: c.AgentId, Epoch: c.Epoch, SavedAt: timeOf(c.SavedAt)}
	}
	if h := t.Handoff; h != nil {
		l.Handoff = &api.Told{HandoffID: h.HandoffId, WrittenBy: h.WrittenBy, WrittenAt: timeOf(h.WrittenAt), Context: h.Context, Earlier: h.EarlierHandoffIds}
	}
	for _, p := range t.Pitfalls {
		l.Pitfalls = append(l.Pitfalls, api.Pitfall{PitfallID: p.PitfallId, Tool: p.Tool, Error: p.Error, WrittenBy: p.WrittenBy, Fix: p.Fix, FixBy: p.FixBy, Reports: int(p.Reports)})
	}
	return l
}
