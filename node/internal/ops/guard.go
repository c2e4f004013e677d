package ops

import (
	"context"
	"io"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Guard returns a Backend that enforces the caller's fleet and agent restrictions on b. Roles must
// already have been checked with [Authorize]. Tasks of other fleets are reported as not found.
func Guard(b Backend) Backend { return &guard{b} }

type guard struct{ Backend }

// scopeFleet defaults *fleet to the caller's fleet and rejects any other. It does nothing for an
// unrestricted caller.
func scopeFleet(ctx context.Context, fleet *string) error {
	mine := api.CallerOf(ctx).Fleet
	if mine == "" || *fleet == mine {
		return nil
	}
	if *fleet != "" {
		return problem.FleetNotYours(mine, "fleet "+*fleet)
	}
	*fleet = mine
	return nil
}

// CheckActAs returns an error if the caller may not act as the given agent.
func CheckActAs(ctx context.Context, agentID string) error {
	if c := api.CallerOf(ctx); !c.SpeaksFor(agentID) {
		return problem.AgentNotYours(c.Name, agentID, c.Agents)
	}
	return nil
}

// checkTaskVisible returns an error if the task is not visible to the caller.
func (g *guard) checkTaskVisible(ctx context.Context, id string) error {
	if api.CallerOf(ctx).Fleet == "" {
		return nil
	}
	_, err := g.Task(ctx, id, 0)
	return err
}

// checkSessionFleet returns an error unless all of the session's tasks belong to the caller's fleet.
func (g *guard) checkSessionFleet(ctx context.Context, session string) error {
	mine := api.CallerOf(ctx).Fleet
	if mine == "" {
		return nil
	}
	for f := (api.TaskFilter{SessionID: session, Limit: api.MaxPage}); ; {
		page, err := g.Backend.Tasks(ctx, f)
		if err != nil {
			return err
		}
		for i := range page.Tasks {
			if of := page.Tasks[i].FleetID; of != mine {
				return problem.FleetNotYours(mine, "a session with tasks of other fleets")
			}
		}
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			return nil
		}
	}
}

// ScopeTasksToFleet defaults each task's fleet to the caller's and rejects any other.
func ScopeTasksToFleet(ctx context.Context, specs []api.TaskSpec) error {
	for i := range specs {
		if err := scopeFleet(ctx, &specs[i].FleetID); err != nil {
			return err
		}
	}
	return nil
}

func (g *guard) Submit(ctx context.Context, specs []api.TaskSpec, by string) ([]api.SubmitVerdict, error) {
	if err := ScopeTasksToFleet(ctx, specs); err != nil {
		return nil, err
	}
	return g.Backend.Submit(ctx, specs, by)
}

func (g *guard) Task(ctx context.Context, id string, wait time.Duration) (api.Task, error) {
	if mine := api.CallerOf(ctx).Fleet; mine != "" {
		if wait > 0 {
			ctx = spec.WithTombstones(ctx)
		}
		t, err := g.Backend.Task(ctx, id, 0) // check before waiting, so that the timing reveals nothing to another fleet
		if err == nil && t.FleetID != mine {
			err = problem.NoTask(id)
		}
		if err != nil || wait == 0 {
			return t, err
		}
	}
	return g.Backend.Task(ctx, id, wait)
}

func (g *guard) Follow(ctx context.Context, id string, last api.Task, wait time.Duration) (api.Task, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Task, error) { return g.Backend.Follow(ctx, id, last, wait) })
}

func (g *guard) Tasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error) {
	if err := scopeFleet(ctx, &f.FleetID); err != nil {
		return api.TaskPage{}, err
	}
	return g.Backend.Tasks(ctx, f)
}

// ifTaskVisible calls ask if the task is visible to the caller.
func ifTaskVisible[R any](ctx context.Context, g *guard, id string, ask func() (R, error)) (R, error) {
	if err := g.checkTaskVisible(ctx, id); err != nil {
		var none R
		return none, err
	}
	return ask()
}

func (g *guard) Why(ctx context.Context, id string) (api.Why, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Why, error) { return g.Backend.Why(ctx, id) })
}

func (g *guard) Log(ctx context.Context, id, after string, wait time.Duration) (api.TaskLog, error) {
	return ifTaskVisible(ctx, g, id, func() (api.TaskLog, error) { return g.Backend.Log(ctx, id, after, wait) })
}

func (g *guard) Cancel(ctx context.Context, id, by, reason string) (api.Task, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Task, error) { return g.Backend.Cancel(ctx, id, by, reason) })
}

func (g *guard) CancelTree(ctx context.Context, id, by, reason string) (api.Cancelled, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Cancelled, error) { return g.Backend.CancelTree(ctx, id, by, reason) })
}

func (g *guard) Erase(ctx context.Context, id, by, reason string) (api.Task, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Task, error) { return g.Backend.Erase(ctx, id, by, reason) })
}

func (g *guard) Retry(ctx context.Context, id, by string) (api.Task, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Task, error) { return g.Backend.Retry(ctx, id, by) })
}

func (g *guard) Approve(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Task, error) { return g.Backend.Approve(ctx, id, j) })
}

func (g *guard) Reject(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Task, error) { return g.Backend.Reject(ctx, id, j) })
}

func (g *guard) Resolve(ctx context.Context, id string, r api.Resolution) (api.Task, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Task, error) { return g.Backend.Resolve(ctx, id, r) })
}

func (g *guard) Rollback(ctx context.Context, id, by, reason string) (api.Task, error) {
	return ifTaskVisible(ctx, g, id, func() (api.Task, error) { return g.Backend.Rollback(ctx, id, by, reason) })
}

func (g *guard) CancelSession(ctx context.Context, session string, r api.SessionCancel) (api.Cancelled, error) {
	if err := g.checkSessionFleet(ctx, session); err != nil {
		return api.Cancelled{}, err
	}
	return g.Backend.CancelSession(ctx, session, r)
}

func (g *guard) RollbackSession(ctx context.Context, session string, r api.SessionRollback) (api.Task, error) {
	if err := g.checkSessionFleet(ctx, session); err != nil {
		return api.Task{}, err
	}
	return g.Backend.RollbackSession(ctx, session, r)
}

func (g *guard) Audit(ctx context.Context, f api.AuditFilter) (api.RecordPage, error) {
	if err := scopeFleet(ctx, &f.FleetID); err != nil {
		return api.RecordPage{}, err
	}
	return g.Backend.Audit(ctx, f)
}

func (g *guard) ExportAudit(ctx context.Context, f api.AuditFilter, fn func(api.Record) error) error {
	if err := scopeFleet(ctx, &f.FleetID); err != nil {
		return err
	}
	return g.Backend.ExportAudit(ctx, f, fn)
}

// Export covers the whole ledger, so it rejects callers restricted to a fleet.
func (g *guard) Export(ctx context.Context, sizes map[uint32]uint64, w io.Writer) error {
	if mine := api.CallerOf(ctx).Fleet; mine != "" {
		return problem.FleetNotYours(mine, "the records of all fleets")
	}
	return g.Backend.Export(ctx, sizes, w)
}

func (g *guard) Events(ctx context.Context, q api.EventRequest, ready func(id string), fn func(api.Event) error) error {
	if err := scopeFleet(ctx, &q.Filter.FleetID); err != nil {
		return err
	}
	return g.Backend.Events(ctx, q, ready, fn)
}

func (g *guard) ValidateCompliance(ctx context.Context, in api.ComplianceRequest) (api.ComplianceDecision, error) {
	if err := scopeFleet(ctx, &in.Task.FleetID); err != nil {
		return api.ComplianceDecision{}, err
	}
	return g.Backend.ValidateCompliance(ctx, in)
}

func (g *guard) BindFleet(ctx context.Context, in api.FleetPacks) (api.FleetPacks, error) {
	if err := scopeFleet(ctx, &in.FleetID); err != nil {
		return api.FleetPacks{}, err
	}
	return g.Backend.BindFleet(ctx, in)
}

func (g *guard) SetRetention(ctx context.Context, in api.Retention) (api.Retention, error) {
	if err := scopeFleet(ctx, &in.FleetID); err != nil {
		return api.Retention{}, err
	}
	return g.Backend.SetRetention(ctx, in)
}

func (g *guard) RemoveRetention(ctx context.Context, fleet, by string) error {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return err
	}
	return g.Backend.RemoveRetention(ctx, fleet, by)
}

func (g *guard) SetRecordRetention(ctx context.Context, in api.RecordRetention) (api.RecordRetention, error) {
	if err := scopeFleet(ctx, &in.FleetID); err != nil {
		return api.RecordRetention{}, err
	}
	return g.Backend.SetRecordRetention(ctx, in)
}

func (g *guard) RemoveRecordRetention(ctx context.Context, fleet, by string) error {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return err
	}
	return g.Backend.RemoveRecordRetention(ctx, fleet, by)
}
