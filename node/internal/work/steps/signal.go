package steps

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxKeyBytes limits a signal's idempotency key.
const maxKeyBytes = 256

// Signal sends a signal to a task, or answers its question of that name.
func (s *Service) Signal(ctx context.Context, id string, r api.SignalRequest) (api.Step, error) {
	tid, err := s.TaskID(id)
	if err != nil {
		return api.Step{}, err
	}
	if len(r.Value) == 0 {
		r.Value = []byte("null")
	}
	if r.By = ops.Actor(ctx, r.By); len(r.Key) > maxKeyBytes {
		return api.Step{}, problem.InvalidStep.Errorf("the signal's key exceeds %d bytes", maxKeyBytes)
	}
	if e := cmp.Or(CheckValue(r.Name, r.Value), spec.CheckBy(r.By)); e != nil {
		return api.Step{}, e
	}
	if r.Name == backlog.DecisionSignal {
		return s.decide(ctx, tid, &r)
	}
	if e := CheckName(r.Name); e != nil {
		return api.Step{}, e
	}
	if err := s.RequireFormat(ctx, ledger.Format3, "signals"); err != nil {
		return api.Step{}, err
	}
	if !hasRole(ctx, api.RoleSubmitter, api.RoleAgent) {
		return s.answer(ctx, tid, &r)
	}
	if err := s.tasks.NoteMessage(ctx, tid, r.Value); err != nil {
		return api.Step{}, err
	}
	key := "k" + r.Key
	if r.Key == "" { // the router may repeat the command
		key = "r" + strconv.FormatUint(s.Random(), 36)
	}
	o, err := s.commit(ctx, tid, &task.Signal{ID: tid, Name: r.Name, Key: key, By: r.By, Value: r.Value})
	switch {
	case o.Code == ledger.IsQuestion:
		return s.answer(ctx, tid, &r)
	case err != nil:
		return api.Step{}, err
	}
	return s.delivered(ctx, tid, o.Detail, &r), nil
}

// hasRole reports whether the caller is an admin, has one of the roles, or needs none.
func hasRole(ctx context.Context, roles ...string) bool {
	c := api.CallerOf(ctx)
	return ops.Unrestricted(&c) || slices.ContainsFunc(c.Roles, func(r string) bool { return r == api.RoleAdmin || slices.Contains(roles, r) })
}

// delivered returns the step that a signal or answer has finished. The value is committed, so a failed read must not
// fail the request: the caller might send it again.
func (s *Service) delivered(ctx context.Context, id ledger.TaskID, name string, r *api.SignalRequest) api.Step {
	if found, err := s.read(ctx, readRequest{ID: id, Names: []string{name}}); err == nil && len(found.Steps) == 1 {
		return found.Steps[0]
	}
	kind, now := api.StepSignal, spec.TimeOf(s.LedgerMillis())
	if name == r.Name {
		kind = api.StepQuestion
	}
	return api.Step{Name: name, Kind: kind, State: api.StepDone, Value: r.Value, By: r.By, OpenedAt: now, At: now}
}

// MayAnswer returns an error unless the caller, who signs as by, may answer the named question with the addressee to.
func MayAnswer(ctx context.Context, name, to, by string) *api.Error {
	switch {
	case to != "" && !ledger.SameActor(to, by):
		return problem.NotAddressee.Errorf("question %.80q is addressed to %s, not to %s", name, to, by)
	case to == "" && !hasRole(ctx, api.RoleSubmitter, api.RoleApprover):
		return problem.RoleMissing.Errorf("%s may not answer a question that is addressed to nobody", by).
			WithHint("use a token with one of these roles: submitter, approver, admin")
	}
	return nil
}

// answer answers a question, if the caller may and the value matches its schema.
func (s *Service) answer(ctx context.Context, id ledger.TaskID, r *api.SignalRequest) (api.Step, error) {
	found, err := s.read(ctx, readRequest{ID: id, Names: []string{r.Name}, NoValues: true})
	if err != nil {
		return api.Step{}, err
	}
	if len(found.Steps) == 0 || found.Steps[0].Kind != api.StepQuestion {
		return api.Step{}, problem.RoleMissing.Errorf("task %s has no question %.80q, and %s may not send signals", id, r.Name, r.By).
			WithHint("list the open questions with `quorate task questions`; a signal needs the role submitter, agent or admin")
	}
	q := cmp.Or(found.Steps[0].Question, &api.Question{To: r.By}) // nil if erased, and the ledger then rejects the answer
	if e := MayAnswer(ctx, r.Name, cmp.Or(found.Steps[0].ReaddressedTo, q.To), r.By); e != nil && found.Steps[0].By != r.By {
		return api.Step{}, e
	}
	if len(q.Schema) > 0 && found.Steps[0].State == api.StepOpen && !found.Finished {
		invalid, failures, e := s.quality.Validate(q.Schema, r.Value)
		if e != nil {
			return api.Step{}, e
		}
		if invalid+failures != "" {
			return api.Step{}, problem.InvalidAnswer.Errorf("the answer to %.80q is invalid: %s", r.Name, invalid+failures)
		}
	}
	if err := s.tasks.NoteMessage(ctx, id, r.Value); err != nil {
		return api.Step{}, err
	}
	if _, err = s.commit(ctx, id, &task.AnswerStep{ID: id, Name: r.Name, First: found.First[0], By: r.By, Value: r.Value}); err != nil {
		return api.Step{}, err
	}
	return s.delivered(ctx, id, r.Name, r), nil
}

// Readdress gives an open question another addressee.
func (s *Service) Readdress(ctx context.Context, id string, r api.ReaddressRequest) (api.Step, error) {
	tid, err := s.TaskID(id)
	if err != nil {
		return api.Step{}, err
	}
	if e := cmp.Or(CheckName(r.Name), spec.CheckBy(r.To)); e != nil {
		return api.Step{}, e
	}
	if err := s.RequireFormat(ctx, ledger.Format4, "readdressing a question"); err != nil {
		return api.Step{}, err
	}
	if _, err := s.commit(ctx, tid, &task.Readdress{ID: tid, Name: r.Name, To: r.To, By: ops.Actor(ctx, "")}); err != nil {
		return api.Step{}, err
	}
	found, err := s.read(ctx, readRequest{ID: tid, Names: []string{r.Name}})
	if len(found.Steps) == 0 {
		return api.Step{}, err
	}
	return found.Steps[0], nil
}
