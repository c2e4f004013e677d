package steps

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/quality"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Service implements the operations on steps.
type Service struct {
	*route.Router
	tasks    *tasks.Tasks
	quality  *quality.Quality
	tracker  *directory.Tracker
	holds    *lease.Holdings
	attempts Attempts

	pools    poolCache
	versions versionCache

	ticketChecks ticketChecks
}

// New returns a Service that submits children through t and validates answers with q.
func New(r *route.Router, t *tasks.Tasks, q *quality.Quality, tracker *directory.Tracker, holds *lease.Holdings, attempts Attempts) *Service {
	s := &Service{Router: r, tasks: t, quality: q, tracker: tracker, holds: holds, attempts: attempts}
	route.Handle(r, route.MethodSteps, s.readHere)
	route.Handle(r, route.MethodQuestions, s.questionsHere)
	return s
}

// Claim validates a holder's identity for a step command, and notes that the agent is alive.
func (s *Service) Claim(ctx context.Context, id, agent string, epoch uint64) (task.Claim, error) {
	tid, err := s.tasks.ValidateClaim(id, agent, epoch)
	if err == nil {
		err = s.RequireFormat(ctx, ledger.Format3, "steps")
	}
	if err == nil {
		s.tracker.Seen(agent)
	}
	return task.Claim{ID: tid, Agent: agent, Epoch: epoch, Node: s.ID.NodeID}, err
}

// commit applies a step command to a task.
func (s *Service) commit(ctx context.Context, id ledger.TaskID, c ledger.Command) (o ledger.Outcome, _ error) {
	err := s.commitWithinQuota(ctx, id, c, func() (err error) {
		o, err = s.Commit(ctx, id.Shard(), c, func(o ledger.Outcome) *api.Error { return problem.RefusedStep(o, id) })
		return err
	})
	return o, err
}

// CheckName returns an error unless name is a valid name of a step, signal or file.
func CheckName(name string) *api.Error { return checkName(name, api.MaxStepNameBytes) }

// signalSuffixBytes is the room for "#n" after a signal's name.
const signalSuffixBytes = 6

func checkName(name string, limit int) *api.Error {
	switch {
	case name == "":
		return problem.InvalidStep.Errorf("a step needs a name")
	case len(name) > limit:
		return problem.InvalidStep.Errorf("the name %.40q… has %d bytes; the limit is %d", name, len(name), limit)
	}
	if e := spec.CheckText("the step's name", name); e != nil {
		return problem.InvalidStep.Errorf("%s", e.Detail)
	}
	return nil
}

// Suspend ends a lease without using an attempt. The task waits until enough of the named steps have finished.
func (s *Service) Suspend(ctx context.Context, id string, r api.SuspendRequest) (api.SettleVerdict, error) {
	claim, err := s.Claim(ctx, id, r.AgentID, r.Epoch)
	if err != nil {
		return api.SettleVerdict{}, err
	}
	if r.Need < 0 || r.Need > len(r.Names) {
		return api.SettleVerdict{}, problem.InvalidStep.Errorf("need is %d, but there are %d names", r.Need, len(r.Names))
	}
	if err := checkNames(r.Names); err != nil {
		return api.SettleVerdict{}, err
	}
	if len(r.Names) == 0 { // a handler that has lost its lease reports its end this way
		defer s.holds.ForgetRevoked(claim.ID, claim.Agent, claim.Epoch)
	}
	return s.endLease(ctx, claim, &task.Suspend{Claim: claim, Names: r.Names, Need: uint32(max(r.Need, min(len(r.Names), 1)))})
}

// Continue ends a lease, and starts the task again with a new input and without steps.
func (s *Service) Continue(ctx context.Context, id string, r api.ContinueRequest) (api.SettleVerdict, error) {
	claim, err := s.Claim(ctx, id, r.AgentID, r.Epoch)
	if err == nil {
		err = s.RequireFormat(ctx, ledger.Format4, "continuing a task")
	}
	if err == nil {
		err = s.tasks.CheckInput(ctx, claim.ID, r.Input)
	}
	if err != nil {
		return api.SettleVerdict{}, err
	}
	notes, err := s.parseNotes(ctx, &api.StepsRequest{AgentID: r.AgentID, Withdrawn: r.Withdrawn})
	if err != nil {
		return api.SettleVerdict{}, err
	}
	return s.endLease(ctx, claim, &task.Continue{Claim: claim, Input: r.Input, Notes: notes})
}

// endLease commits a Suspend or a Continue.
func (s *Service) endLease(ctx context.Context, claim task.Claim, c ledger.Command) (api.SettleVerdict, error) {
	o, err := s.commit(ctx, claim.ID, c)
	if o.Code == ledger.InProgress {
		err = problem.StepUnreached.Errorf("%s", o.Detail)
	}
	if err != nil {
		return api.SettleVerdict{}, err
	}
	s.leaseEnded(claim, o)
	return api.SettleVerdict{TaskID: claim.ID.String(), State: o.State.String(), Replayed: o.Replayed}, nil
}

func (s *Service) leaseEnded(claim task.Claim, o ledger.Outcome) {
	s.holds.Drop(claim.ID, claim.Epoch)
	if !o.Replayed {
		s.Counters.Settled.WithLabelValues(ledger.VerbSuspend).Inc()
	}
}
