package steps

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// Save saves or opens steps of a held task, and returns each as the ledger has it.
func (s *Service) Save(ctx context.Context, id string, r api.StepsRequest) (api.StepPage, error) {
	c, err := s.parse(ctx, id, &r)
	if err != nil {
		return api.StepPage{}, err
	}
	return s.save(ctx, c, &r)
}

func (s *Service) save(ctx context.Context, c *task.SaveSteps, r *api.StepsRequest) (api.StepPage, error) {
	if r.Revision != 0 {
		return s.setRevision(ctx, c.Claim, r.Revision)
	}
	if err := s.recordRequests(ctx, c.Claim, r.Requests); err != nil {
		return api.StepPage{}, err
	}
	if onlyRecords(r) {
		return api.StepPage{Steps: []api.Step{}}, nil
	}
	if err := s.reach(ctx, c.Claim, r.Reached); err != nil {
		return api.StepPage{}, err
	}
	if item := s.itemInOutage(ctx, c, r.Steps); item != nil {
		return api.StepPage{}, s.failForItem(ctx, c, item)
	}
	if s.throttled(c, r.Steps) {
		return api.StepPage{}, s.deferTask(ctx, c)
	}
	if err := s.admitUndos(ctx, c, r.Steps); err != nil {
		return api.StepPage{}, err
	}
	var o ledger.Outcome
	var err error
	if hasChildren(c) {
		o, err = s.commitOrYield(ctx, c, r)
	} else {
		o, err = s.commit(ctx, c.ID, c)
	}
	if task.RejectedAsRepeat(o) {
		err = s.failRun(ctx, c.Claim, o.Detail)
	}
	if err != nil {
		return api.StepPage{}, err
	}
	return s.response(ctx, c, o)
}

func hasChildren(c *task.SaveSteps) bool {
	return slices.ContainsFunc(c.Steps, func(n task.NewStep) bool { return n.Kind == task.StepChild })
}

// SaveMany is Save for several tasks. The values of one shard share a log entry.
func (s *Service) SaveMany(ctx context.Context, b Batch) (api.StepsBatchResult, error) {
	if len(b.Tasks) > api.MaxBatch {
		return api.StepsBatchResult{}, problem.BatchTooLarge.Errorf("the request has %d tasks; the limit is %d", len(b.Tasks), api.MaxBatch)
	}
	out := make([]api.StepsVerdict, len(b.Tasks))
	set := func(i int, p api.StepPage, err error) { out[i].StepPage, out[i].Error = p, problem.FromOrNil(err) }
	cmds := make([]ledger.Command, len(b.Tasks))
	var slow contain.Group
	var mu sync.Mutex // orders slow.Go among the shards' goroutines
	for i := range b.Tasks {
		t := &b.Tasks[i]
		out[i].TaskID = t.TaskID
		if out[i].Error = problem.FromOrNil(b.denied[i]); out[i].Error != nil {
			continue
		}
		switch c, err := s.parse(ctx, t.TaskID, &t.StepsRequest); {
		case err != nil:
			set(i, api.StepPage{}, err)
		case hasChildren(c), slices.ContainsFunc(c.Steps, isUndo), len(t.Reached)+len(t.Requests) > 0, t.Revision != 0, slices.ContainsFunc(t.Steps, isFailedItem),
			s.throttled(c, t.Steps) || s.tasks.Quotas.LimitsSteps():
			slow.Go(func() { p, err := s.save(ctx, c, &t.StepsRequest); set(i, p, err) })
		default:
			cmds[i] = c
		}
	}
	saved := func(i int) *task.SaveSteps { return cmds[i].(*task.SaveSteps) }
	s.Decide(ctx, cmds, func(i int) uint32 { return saved(i).ID.Shard() }, func(i int, a route.CommandResult) {
		respond := func() { p, err := s.response(ctx, saved(i), a.Outcome); set(i, p, err) }
		switch _, _, allNew := task.SavedSteps(a.Outcome); {
		case a.Err != nil:
			set(i, api.StepPage{}, a.Err)
		case task.RejectedAsRepeat(a.Outcome):
			mu.Lock()
			defer mu.Unlock()
			slow.Go(func() { set(i, api.StepPage{}, s.failRun(ctx, saved(i).Claim, a.Outcome.Detail)) })
		case a.Outcome.Code != ledger.OK:
			set(i, api.StepPage{}, problem.RefusedStep(a.Outcome, saved(i).ID))
		case allNew && onlyValues(saved(i)):
			respond()
		default:
			mu.Lock()
			defer mu.Unlock()
			slow.Go(respond)
		}
	})
	slow.Wait()
	for i := range out {
		if out[i].Steps == nil {
			out[i].Steps = []api.Step{}
		}
	}
	return api.StepsBatchResult{Tasks: out}, nil
}

// parse validates a request and converts it to a command.
func (s *Service) parse(ctx context.Context, id string, r *api.StepsRequest) (*task.SaveSteps, error) {
	claim, err := s.Claim(ctx, id, r.AgentID, r.Epoch)
	switch {
	case err != nil:
		return nil, err
	case r.Revision != 0:
		return &task.SaveSteps{Claim: claim}, s.checkRevision(ctx, r)
	case len(r.Steps) > api.MaxStepBatch:
		return nil, problem.TooManySteps.Errorf("the request has %d steps; the limit is %d", len(r.Steps), api.MaxStepBatch)
	}
	c, size := &task.SaveSteps{Claim: claim, Steps: make([]task.NewStep, len(r.Steps))}, 0
	if c.Notes, err = s.parseNotes(ctx, r); err != nil {
		return nil, err
	}
	if len(r.Steps) == 0 && !s.protocol2() {
		return nil, problem.InvalidStep.Errorf("the request has no steps")
	}
	for i := range r.Steps {
		var e *api.Error
		if c.Steps[i], e = s.parseStep(&r.Steps[i]); e != nil {
			return nil, e
		}
		if size += len(c.Steps[i].Value); r.Steps[i].Task != nil {
			size += len(r.Steps[i].Task.Input) + len(r.Steps[i].Task.Context)
		}
	}
	if size > maxRequestBytes && len(r.Steps) > 1 {
		return nil, problem.StepTooLarge.Errorf("the steps of the request have %d bytes; the limit is %d", size, maxRequestBytes).WithHint("send fewer steps at once")
	}
	if usesFormat6(r) {
		return c, s.checkFormat6(ctx, r)
	}
	newer := func(n task.NewStep) bool {
		retried := n.Retryable || n.Tries != 0
		return retried || n.Publish || isUndo(n)
	}
	if r.Code != "" || len(r.Uncaught) > 0 || slices.ContainsFunc(c.Steps, newer) {
		return c, s.RequireFormat(ctx, ledger.Format5, "step protocol 3")
	}
	return c, nil
}

func namesOf(c *task.SaveSteps) []string {
	names := make([]string, len(c.Steps))
	for i := range c.Steps {
		names[i] = c.Steps[i].Name
	}
	return names
}

func onlyValues(c *task.SaveSteps) bool {
	return !slices.ContainsFunc(c.Steps, func(n task.NewStep) bool { return n.Kind != task.StepValue })
}

// childIDWait is how long a response waits for the IDs of children in other shards.
const childIDWait = 2 * time.Second

// response returns the steps of an applied command. New values need no read.
func (s *Service) response(ctx context.Context, c *task.SaveSteps, o ledger.Outcome) (api.StepPage, error) {
	seq, millis, allNew := task.SavedSteps(o)
	if allNew && onlyValues(c) || len(c.Steps) == 0 {
		page := api.StepPage{Steps: make([]api.Step, len(c.Steps)), State: o.State.String()}
		for i, n := range c.Steps {
			x := task.Step{Seq: seq - uint32(len(c.Steps)-1-i), Name: n.Name, Kind: n.Kind, State: task.StepDone, Value: n.Value, Error: n.Error,
				By: c.Agent, OpenMillis: millis - n.Millis, Millis: millis, Streamed: n.Streamed, Fingerprint: n.Fingerprint, Scope: n.Scope, Retryable: n.Retryable, Tries: n.Tries, Outage: n.Outage}
			if n.Error != "" {
				x.State = task.StepFailed
			}
			page.Steps[i] = Render(&x)
		}
		return page, nil
	}
	unnamed := func(r *readResponse) bool {
		return slices.ContainsFunc(r.Steps, func(x api.Step) bool { return x.Kind == api.StepChild && x.State == api.StepOpen && x.TaskID == "" })
	}
	r, err := s.await(ctx, readRequest{ID: c.ID, Names: namesOf(c), MinSeq: seq}, childIDWait, func(r *readResponse) bool { return !unnamed(r) })
	if err == nil && len(r.Steps) != len(c.Steps) { // a retry of the task has deleted some
		err = problem.Stale(c.ID, c.Epoch)
	}
	if err == nil {
		otherCode := make([]bool, len(r.Steps))
		for i, first := range r.First {
			otherCode[i] = r.fromOtherCode(first, "")
		}
		err = s.compareQuestions(ctx, c, r.Steps, otherCode)
	}
	if err != nil {
		return api.StepPage{}, err
	}
	return api.StepPage{Steps: r.Steps, State: r.State}, nil
}

// commitWithinQuota applies a step command if the values that it adds fit into the quota of the task's fleet. A person's
// answer is exempt.
func (s *Service) commitWithinQuota(ctx context.Context, id ledger.TaskID, c ledger.Command, commit func() error) error {
	operation, bytes := "", 0
	switch c := c.(type) {
	case *task.Signal:
		operation, bytes = "signal", len(c.Value)
	case *task.CallbackSignal:
		operation, bytes = "signal", len(c.Value)
	case *task.SaveSteps:
		operation = "save_steps"
		for i := range c.Steps {
			bytes += len(c.Steps[i].Value)
		}
	}
	tried := false
	err := s.tasks.WithinStepQuota(ctx, id, operation, int64(bytes), func() error { tried = true; return commit() })
	if save, ok := c.(*task.SaveSteps); ok && !tried && s.repeats(ctx, save) {
		return commit()
	}
	return err
}

// repeats reports whether all values of c are saved already, so that it needs no room.
func (s *Service) repeats(ctx context.Context, c *task.SaveSteps) bool {
	valued := task.SaveSteps{Steps: slices.DeleteFunc(slices.Clone(c.Steps), func(n task.NewStep) bool { return len(n.Value) == 0 })}
	have, err := s.read(ctx, readRequest{ID: c.ID, Names: namesOf(&valued), NoValues: true})
	return err == nil && len(have.Steps) == len(valued.Steps)
}
