package steps

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// commitWithChildren applies the cluster's policy to the new children of c, and commits it. If a child must wait, as for
// a quota, the other steps are saved and the result is that child's error, so that a repeated request makes progress.
func (s *Service) commitWithChildren(ctx context.Context, c *task.SaveSteps, asked *api.StepsRequest) (o ledger.Outcome, err error) {
	if len(c.Notes.Unreached) > 0 { // the new children may adopt them
		if o, err = s.commit(ctx, c.ID, &task.SaveSteps{Claim: c.Claim, Notes: task.StepNotes{Unreached: c.Notes.Unreached}}); err != nil {
			return o, err
		}
		c.Notes.Unreached = nil
	}
	have, err := s.read(ctx, readRequest{ID: c.ID, Names: namesOf(c), NoValues: true, Inherited: true, Children: true})
	if err != nil {
		return o, err
	}
	have.Traceparent = s.Cfg.Sampler.Span(c.ID, 0, have.Traceparent) // children belong below the span of their parent
	for _, step := range asked.Steps {
		if step.Task != nil {
			s.tasks.ApplyDeclaration(have.Fleet, step.Task)
		}
	}
	if err := s.recognizeCalls(ctx, c, asked, &have); err != nil {
		return o, err
	}
	specs, at, err := s.newChildren(ctx, c, asked, &have)
	if err != nil {
		return o, err
	}
	return s.submitChildren(tasks.WithParentClasses(ctx, have.Classes), c, specs, at, have.Salted, s.outageTerms(asked, at, &have))
}

// submitChildren admits the specs of the steps of c at the given indexes, and commits c.
func (s *Service) submitChildren(ctx context.Context, c *task.SaveSteps, specs []api.TaskSpec, at []int, salted bool, terms []outageTerms) (o ledger.Outcome, _ error) {
	var deferred *api.Error
	var advanced bool
	rounds := keyRounds{}
	commit := func(children []tasks.Child) (err error) {
		if advanced, err = s.advanceKeys(ctx, rounds, specs, children); advanced {
			return problem.StepDiffers.Errorf("a child was undone") // returns the quota's shares
		}
		if err == nil {
			err = s.retryReleased(ctx, c, at, children)
		}
		if err != nil {
			return err
		}
		for k := range terms {
			terms[k].apply(children[k].Command)
		}
		deferred = addChildren(c, at, children)
		if len(c.Steps) > 0 {
			o, err = s.commit(ctx, c.ID, c)
		}
		return err
	}
	for {
		advanced = false
		switch bad, err := s.tasks.SubmitChildren(ctx, specs, salted, commit); {
		case bad >= 0:
			return o, inStep(c.Steps[at[bad]].Name, err)
		case advanced:
		case err == nil && deferred != nil:
			return o, deferred
		default:
			return o, err
		}
	}
}

// newChildren completes the steps of c whose children exist. It returns the specs of the others, and their indexes.
func (s *Service) newChildren(ctx context.Context, c *task.SaveSteps, r *api.StepsRequest, have *readResponse) (specs []api.TaskSpec, at []int, err error) {
	asked := r.Steps
	unreached, shared := map[string]*childRow{}, false
	for i := range have.Children {
		if row := &have.Children[i]; row.Unreached {
			unreached[row.Name] = row
		}
	}
	var wanted []int
	for i := range c.Steps {
		switch n := &c.Steps[i]; {
		case n.Kind != task.StepChild:
		case unreached[n.Name] == nil && slices.ContainsFunc(have.Steps, func(x api.Step) bool { return x.Name == n.Name }):
			n.Child = c.ID // any ID: the ledger only compares the digests
		default:
			n.Replaces = unreached[n.Name] != nil
			wanted = append(wanted, i)
			shared = shared || isItem(n) || asked[i].Task.IdempotencyKey != "" || api.ExactlyOnce(asked[i].Task.Guarantee)
		}
	}
	a, err := s.newAdoption(ctx, c.Claim, have, shared)
	if err != nil {
		return nil, nil, err
	}
	for _, i := range wanted { // all adoptions come first, because they free names
		if err := a.keepResumedCall(ctx, &c.Steps[i], asked[i].Task); err != nil {
			return nil, nil, err
		}
		adopted, err := a.adopt(ctx, &c.Steps[i], unreached[asked[i].Name], asked[i].Task)
		if err != nil {
			return nil, nil, err
		}
		if !adopted {
			at = append(at, i)
		}
	}
	if have.Guarded && len(at) > 0 {
		if err := s.guardRestart(ctx, c, asked, at); err != nil {
			return nil, nil, err
		}
	}
	if err := a.placeItems(ctx, c.Steps, at); err != nil {
		return nil, nil, err
	}
	for _, i := range at {
		old := unreached[asked[i].Name]
		if have.Repeats && old != nil && old.Effect && old.Done { // a person has chosen to make both calls
			old = nil
		}
		t, e := childSpec(c.ID, &asked[i], c.Steps[i].Place, have)
		if e != nil {
			return nil, nil, e
		}
		err := a.checkReplacement(ctx, old)
		if err == nil && api.ExactlyOnce(t.Guarantee) && asked[i].Task.IdempotencyKey == "" {
			err = a.checkAmbiguous(ctx, &c.Steps[i], r.Replaying)
		}
		if err == nil && api.ExactlyOnce(t.Guarantee) {
			err = a.prepareEffect(ctx, &c.Steps[i], &t, asked[i].Task.IdempotencyKey != "")
		}
		if err != nil {
			return nil, nil, err
		}
		specs = append(specs, t)
	}
	return specs, at, nil
}

// reach takes back the unreached children that a run has passed without requesting them.
func (s *Service) reach(ctx context.Context, by task.Claim, names []string) error {
	for batch := range slices.Chunk(names, api.MaxStepBatch) {
		have, err := s.read(ctx, readRequest{ID: by.ID, Names: batch, NoValues: true, Children: true})
		if err != nil {
			return err
		}
		a, err := s.newAdoption(ctx, by, &have, false)
		if err != nil {
			return err
		}
		c := &task.SaveSteps{Claim: by}
		for _, x := range have.Steps {
			if x.Unreached && task.IsSendMarker(x.Name) {
				c.Steps = append(c.Steps, task.NewStep{Name: x.Name, Kind: task.StepChild, Child: by.ID})
			}
		}
		for _, row := range have.Children {
			if !row.Unreached || row.Rewound || task.IsSendMarker(row.Name) {
				continue
			}
			if dropped, err := s.droppedByFunction(ctx, by.ID, row); err != nil {
				return err
			} else if dropped {
				continue
			}
			if err := a.takeBack(ctx, row); err != nil {
				return err
			}
			c.Steps = append(c.Steps, task.NewStep{Name: row.Name, Kind: task.StepChild, Child: by.ID, Request: [32]byte(row.Request)})
		}
		if len(c.Steps) == 0 {
			continue
		}
		if _, err := s.commit(ctx, by.ID, c); err != nil {
			return err
		}
	}
	return nil
}

// droppedByFunction reports whether the step around an unreached child has finished since, and so without it.
func (s *Service) droppedByFunction(ctx context.Context, id ledger.TaskID, row childRow) (bool, error) {
	names := []string{row.Name}
	for i, c := range row.Name {
		if c == '/' {
			names = append(names, row.Name[:i])
		}
	}
	r, err := s.read(ctx, readRequest{ID: id, Names: names, NoValues: true})
	for _, outer := range slices.Backward(r.Steps) {
		if outer.Kind == api.StepValue {
			return outer.Seq > uint64(row.UnreachedAt), err
		}
	}
	return false, err
}

// retryReleased has the ledger retry the children that were found by their keys, but had been cancelled only because
// their parents ended.
func (s *Service) retryReleased(ctx context.Context, c *task.SaveSteps, at []int, children []tasks.Child) error {
	for k, child := range children {
		if !child.Cancelled || !s.protocol2() {
			continue
		}
		t, err := s.tasks.Task(ctx, child.Existing.String(), 0)
		if err != nil && !isGone(err) {
			return err
		}
		if stopped(&t) && cause.ReleasedByParent.Matches(t.CauseCode, t.LastError) {
			c.Steps[at[k]].RetryMillis = t.CompletedAt.UnixMilli()
		}
	}
	return nil
}

// addChildren completes the steps of c at the given indexes. It removes those whose error may pass, and returns such an error.
func addChildren(c *task.SaveSteps, at []int, children []tasks.Child) (deferred *api.Error) {
	for k, child := range children {
		n := &c.Steps[at[k]]
		switch n.Child, n.Effect = child.Existing, child.Effect; {
		case child.Command != nil:
			n.Task = child.Command.Append(nil)
		case child.Rejected():
			n.Error, n.Code = "the child was rejected: "+spec.Abbreviate(child.Error.Detail, maxErrorBytes), child.Error.Code
		case child.Error != nil:
			n.Kind, deferred = 0, child.Error
			if undo := undoBefore(c.Steps, at[k]); undo != nil { // alone, it could undo the child of another workflow
				undo.Kind = 0
			}
		}
	}
	c.Steps = slices.DeleteFunc(c.Steps, func(n task.NewStep) bool { return n.Kind == 0 })
	return deferred
}

// childSpec returns a child's spec with the fields that it inherits.
func childSpec(parent ledger.TaskID, r *api.StepRequest, place string, from *readResponse) (api.TaskSpec, *api.Error) {
	t := *r.Task
	switch {
	case t.FleetID != "" && t.FleetID != from.Fleet:
		return t, invalid(r, "a child belongs to its parent's fleet %s, not to %.80q", from.Fleet, t.FleetID)
	case t.ParentTaskID != "" && t.ParentTaskID != parent.String():
		return t, invalid(r, "a child cannot name another parent")
	case !r.Detached && slices.Contains(t.After, parent.String()):
		return t, invalid(r, "a child that runs after its parent must be detached")
	}
	t.FleetID, t.ParentTaskID = from.Fleet, parent.String()
	if t.SessionID = cmp.Or(t.SessionID, from.Session); t.Traceparent == "" {
		t.Traceparent, t.Tracestate = from.Traceparent, from.Tracestate
	}
	if t.IdempotencyKey == "" && api.ExactlyOnce(t.Guarantee) {
		of := task.StepSummary{Owned: from.Owned}
		copy(of.Path[:], from.Path)
		copy(of.KeyPath[:], from.KeyPath)
		t.IdempotencyKey = fmt.Sprintf("%s%x", tasks.DefaultKeyPrefix, task.ChildPath(parent, of, cmp.Or(place, r.Name))) // a retry of any ancestor finds the same effect
	}
	return t, nil
}
