package steps

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// outageTerms holds what a call and its task tell a new child about outages; see [task.RetryPolicy].
type outageTerms struct{ waitRetries, parentRetries uint32 }

// outageTerms returns the terms of the children at the given indexes of a request, or nil before format 6.
func (s *Service) outageTerms(asked *api.StepsRequest, at []int, parent *readResponse) []outageTerms {
	if s.FormatOf(spec.ControlShard) < ledger.Format6 {
		return nil
	}
	terms := make([]outageTerms, len(at))
	for k, i := range at {
		terms[k] = outageTerms{task.RetriesLasting(int64(asked.Steps[i].OutageWaitSeconds * 1000)), parent.ParentRetries}
	}
	return terms
}

// apply adds the terms to the command that creates a child, if there is one and the child has no policy of its own.
func (o outageTerms) apply(create ledger.Command) {
	if create == nil {
		return
	}
	if p := &spec.DeclaredSpec(create).Retry; p.IsDefault() {
		p.WaitRetries, p.ParentRetries = o.waitRetries, o.parentRetries
	}
}

// keepResumedCall gives a call the digest of the child that it resumes after an outage, in case a deploy has changed its
// input. A new child would repeat that child's finished steps.
func (a *adoption) keepResumedCall(ctx context.Context, n *task.NewStep, asked *api.TaskSpec) error {
	if !a.self.ResumesChild || len(a.pools) == 0 || a.pools[0].owner != a.by.ID {
		return nil
	}
	p := a.pools[0]
	c := p.resumable[n.Name]
	if c == nil || c.positional || len(p.matching(n.Request, asked)) > 0 {
		return nil
	}
	saved, err := a.tasks.Task(ctx, c.ID.String(), 0)
	if isGone(err) {
		return nil
	}
	if saved.Action == asked.Action && saved.Target == asked.Target && givenKey(&saved) == asked.IdempotencyKey {
		n.Request = [32]byte(c.Request)
	}
	return err
}

func usesFormat6(r *api.StepsRequest) bool {
	return len(r.Requests) > 0 || slices.ContainsFunc(r.Steps, func(x api.StepRequest) bool { return x.Outage || x.OutageWaitSeconds != 0 })
}

// checkFormat6 validates a request for which usesFormat6 is true.
func (s *Service) checkFormat6(ctx context.Context, r *api.StepsRequest) error {
	if len(r.Requests) > api.MaxRecordedRequests {
		return problem.InvalidStep.Errorf("requests has %d entries; the limit is %d", len(r.Requests), api.MaxRecordedRequests)
	}
	for _, request := range r.Requests {
		if request == "" || len(request) > api.MaxRecordedRequestBytes {
			return problem.InvalidStep.Errorf("an entry of requests has %d bytes; it must have 1 to %d", len(request), api.MaxRecordedRequestBytes)
		}
	}
	return s.RequireFormat(ctx, ledger.Format6, "reporting outages and recording requests")
}

// onlyRecords reports whether recordRequests does all that a request asks for.
func onlyRecords(r *api.StepsRequest) bool {
	names := len(r.Unreached) + len(r.Reached) + len(r.Mismatched) + len(r.Withdrawn) + len(r.Uncaught)
	return len(r.Requests) > 0 && len(r.Steps)+names == 0 && r.Code == ""
}

// recordRequests saves the submissions and signals that a handler has made since its last step.
func (s *Service) recordRequests(ctx context.Context, by task.Claim, requests []string) error {
	if len(requests) == 0 {
		return nil
	}
	_, err := s.commit(ctx, by.ID, &task.RecordRequests{Claim: by, Requests: requests})
	return err
}
