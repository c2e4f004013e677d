package quota

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// The arbiter keeps a second account for a fleet's step values and files. It works like the first, with their size
// in the place of the waiting bytes.

// accountName returns the key of a fleet's account. No fleet's name has a control character.
func accountName(fleet string, steps bool) string {
	if steps {
		return fleet + "\x00steps"
	}
	return fleet
}

// LimitsSteps reports whether any fleet has a quota on step values and files. It costs one atomic load.
func (s *Service) LimitsSteps() bool { return s.forSteps.Load() }

// StoreSteps calls store if the fleet's quota has room for more bytes of step values or files.
func (s *Service) StoreSteps(ctx context.Context, fleet, operation string, bytes int64, store func() error) error {
	most := s.of(fleet).MaxStepBytes
	if most == 0 || bytes <= 0 {
		return store()
	}
	a := &Admission{s: s, errs: make([]*api.Error, 1),
		request: request{Fleet: fleet, Steps: true, Quota: api.FleetQuota{MaxWaitingBytes: most}, Tasks: []Task{{Bytes: bytes}}}}
	var err error
	if a.response, err = route.QueryLeader(ctx, s.r, spec.ControlShard, route.MethodQuota, a.request, s.admitHere); err != nil {
		return err
	}
	if a.Exceeded[0] == "" {
		err = store()
		a.Finish(ctx, operation, func(int) (bool, *api.Error) { return false, problem.FromOrNil(err) })
		return err
	}
	e := problem.QuotaExceeded.Errorf("fleet %s has reached its quota of %d bytes of step values and files", fleet, most)
	if e.After = int(retryAfter.Milliseconds()); bytes > most { // waiting would not help
		e = problem.StepTooLarge.Errorf("%d bytes exceed fleet %s's whole quota of %d bytes of step values and files", bytes, fleet, most)
	}
	e = e.WithHint("erase finished tasks or shorten their retention, or ask a cluster administrator to run `quorate fleet put %s --max-step-bytes`", fleet)
	s.Meter.OverQuota(fleet, api.CallerOf(ctx), operation, meter.StepBytes, e)
	return e
}
