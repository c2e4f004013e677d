package tasks

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/quality"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// currentGate returns a task's gate with the named gates that match it now. Tasks that test an agent
// keep only their own gate, because named gates apply to production work. A link's carriers and tool calls have no result.
func (n *Tasks) currentGate(s quality.Subject) ([]byte, *api.Error) {
	if s.ToolCall || !n.quality.Any() {
		return s.Gate, nil
	}
	if n.eligibility.IsTestFleet(s.Fleet) || n.rules.Links.IsCarrier(s.Fleet, s.Action, s.Target) {
		return s.Gate, nil
	}
	return n.quality.WithClusterGates(s)
}

// addClusterGates adds the named gates to a new task's own gate. Call it after computing the request digest.
func (n *Tasks) addClusterGates(m *task.Terms, s *task.Spec) (e *api.Error) {
	m.Gate, e = n.currentGate(quality.Subject{Fleet: s.Fleet, Action: s.Action, Target: s.Target, Gate: m.Gate, ToolCall: m.ToolCall != task.NoToolCall})
	return e
}

func storedSubject(t *task.Task) quality.Subject {
	s := quality.Subject{Fleet: t.Spec.Fleet, Action: t.Spec.Action, Target: t.Spec.Target, Input: t.Spec.Input}
	if x := t.Txn; x != nil {
		s.Gate, s.Verdict = x.Terms.Gate, x.Role == task.RoleVerify || x.Role == task.RoleCheck
		s.ToolCall = x.Terms.ToolCall != task.NoToolCall
	}
	return s
}

// lacksGates reports whether named gates match an unfinished task that does not list them, or the task that it
// verifies. The shard's leader calls it before it proposes a completion.
func (n *Tasks) lacksGates(id ledger.TaskID) bool {
	if !n.quality.Any() {
		return false
	}
	d, m := n.LeaseTable(id.Shard()), n.TaskShard(id.Shard())
	if d == nil || m == nil {
		return false
	}
	b, open := d.BriefOf(id)
	if !open || !n.quality.AnyFor(b.Fleet) || n.FormatOf(id.Shard()) < ledger.Format3 {
		return false
	}
	t, ok, err := m.Peek(id)
	if err != nil || !ok {
		return false
	}
	s := storedSubject(&t)
	if gate, e := n.currentGate(s); e != nil || !bytes.Equal(gate, s.Gate) {
		return true
	}
	return t.Txn != nil && t.Txn.Role == task.RoleVerify && n.lacksGates(t.Txn.Of)
}

// gatedSubject reads a task and stores with it the named gates that it lacks. verifies is the task that it
// verifies, if any. The local replica is used if it knows of a gate; otherwise it may be behind.
func (n *Tasks) gatedSubject(ctx context.Context, id ledger.TaskID) (s quality.Subject, verifies ledger.TaskID, err error) {
	if m := n.TaskShard(id.Shard()); m != nil {
		if t, ok, err := m.TaskWith(id, task.PayloadInput); err == nil && ok && t.Txn != nil && t.Txn.Role != task.RoleVerify {
			s = storedSubject(&t)
		}
	}
	if len(s.Gate) == 0 {
		t, err := n.readTask(ctx, id)
		if err == nil && t.Role == task.RoleVerify.String() {
			verifies, err = ledger.ParseTaskID(t.AboutTaskID)
		}
		if err == nil {
			err = n.AwaitControl(ctx) // the shard's leader may know a newer gate
		}
		if err != nil {
			return s, verifies, err
		}
		s = quality.Subject{Fleet: t.FleetID, Action: t.Action, Target: t.Target, Gate: t.Gate, Input: t.Input, ToolCall: t.ToolCall,
			Verdict: !verifies.IsZero() || t.Role == task.RoleCheck.String()}
	}
	gate, e := n.currentGate(s)
	if e != nil {
		return s, verifies, e
	}
	if !bytes.Equal(gate, s.Gate) && n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		a := n.Do(ctx, id.Shard(), []ledger.Command{&task.Tighten{ID: id, Gate: gate}})[0]
		if err = a.Err; err == nil && a.Outcome.Code != ledger.OK && a.Outcome.Code != ledger.NotDue {
			err = problem.Refused(a.Outcome, id)
		}
	}
	s.Gate = gate
	return s, verifies, err
}

// Judge evaluates a result against the task's current gates and returns the command to propose in place of the
// completion c. If a verifier reports the result of another task, that result must pass the other task's gates.
func (n *Tasks) Judge(ctx context.Context, c *task.Complete) (ledger.Command, error) {
	s, verifies, err := n.gatedSubject(ctx, c.ID)
	if err != nil {
		return nil, err
	}
	v, err := n.quality.Judge(s, c.Result)
	if err != nil {
		return nil, err
	}
	v.Complete = *c
	if !verifies.IsZero() && v.Passed && n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		return n.judgeVerification(ctx, verifies, v)
	}
	if len(s.Gate) == 0 { // the gate was deleted just now
		return c, nil
	}
	return v, nil
}

// judgeVerification returns the command for a verify task whose own gates have passed.
func (n *Tasks) judgeVerification(ctx context.Context, of ledger.TaskID, own *task.Judged) (ledger.Command, error) {
	s, _, err := n.gatedSubject(ctx, of)
	if err != nil {
		return nil, err
	}
	v := own
	if result, happened := task.VerifiedResult(own.Result); happened {
		if v, err = n.quality.Judge(s, result); err != nil {
			return nil, err
		}
		v.Complete = own.Complete
	}
	return (*task.JudgedVerification)(v), nil
}

// mayAccept checks a resolution that completes the unknown task t. A result that comes with it must pass
// the schemas and expressions of the task's gates. Without one, the person overrules the gates. The task's
// own agent can do neither.
func (n *Tasks) mayAccept(ctx context.Context, id ledger.TaskID, t *api.Task, r *api.Resolution) error {
	s, _, err := n.gatedSubject(ctx, id)
	if err != nil || len(s.Gate) == 0 {
		return err
	}
	authors := append([]string{t.AgentID}, cmp.Or(t.Provenance, new(api.Provenance)).Authors...)
	if slices.ContainsFunc(authors, func(agent string) bool { return ledger.SameActor(r.By, agent) || actsAs(ctx, agent) }) {
		return problem.OwnResult(t.TaskID, r.By)
	}
	if len(r.Result) == 0 {
		return nil
	}
	v, err := n.quality.Judge(s, r.Result)
	if err == nil && !v.Passed {
		return problem.ResultRejected.TaskErrorf(t.TaskID, "the result fails the quality gate: %s", v.Reason)
	}
	return err
}

// GateControls returns the verdicts of a task's gates.
func (n *Tasks) GateControls(t *task.Task) []api.Control {
	s := storedSubject(t)
	completed := t.State == ledger.StateCompleted
	if gate, e := n.currentGate(s); e == nil && !completed {
		s.Gate = gate
	}
	return n.quality.Controls(s, t.Result, completed)
}

// gatePitfalls returns the error of a gated task's previous attempt as a pitfall for the next holder. The
// text may have been written by another agent.
func gatePitfalls(t *task.Task) []api.Pitfall {
	if len(t.Txn.Terms.Gate) == 0 || t.Attempts == 0 || t.Error == "" {
		return nil
	}
	return []api.Pitfall{{Tool: "gate", Error: t.Error, WrittenBy: "gate", Reports: 1}}
}
