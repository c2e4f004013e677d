package reserve

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/cutoff"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxReleased is the number of reservations released per batch.
const maxReleased = 256

// Renew extends a held or queued reservation.
func (n *Reserve) Renew(ctx context.Context, id string, r api.ReservationRenewal) (api.Reservation, error) {
	rid, err := n.reservationID(id)
	if err != nil {
		return api.Reservation{}, err
	}
	ms, e := millis(r.TTLSeconds)
	if e != nil {
		return api.Reservation{}, e
	}
	if err := n.Upgraded(ctx, "reservations"); err != nil {
		return api.Reservation{}, err
	}
	a := n.Do(ctx, rid.Shard(), []ledger.Command{&task.Prolong{ID: rid, Millis: ms}})[0]
	switch {
	case a.Err != nil:
		return api.Reservation{}, problem.From(a.Err)
	case a.Outcome.Code != ledger.OK && a.Outcome.Code != ledger.InLine:
		return api.Reservation{}, problem.RefusedReservation(a.Outcome, id)
	}
	return n.await(ctx, rid, 0)
}

// Release releases a reservation. Releasing one that no longer exists succeeds, so that retries are
// safe.
func (n *Reserve) Release(ctx context.Context, id, by, reason string) error {
	rid, err := n.reservationID(id)
	if err != nil {
		return err
	}
	asOf, err := n.Cutoff(ctx, "release "+id, rid.Shard())
	if err != nil {
		return err
	}
	block, err := n.blockToRelease(ctx, rid)
	if err != nil {
		return err
	}
	done, err := n.end(ctx, asOf, []ledger.TaskID{rid}, by, reason)
	if block != nil && done > 0 {
		n.leaveBlock(ctx, block)
	}
	return err
}

// ReleaseAll releases the reservations that match f and belong to agents that the caller may act
// as.
func (n *Reserve) ReleaseAll(ctx context.Context, f api.ReservationFilter, by, reason string) (api.Released, error) {
	return n.releaseMatching(ctx, f, by, reason, true)
}

func (n *Reserve) releaseMatching(ctx context.Context, f api.ReservationFilter, by, reason string, blocks bool) (api.Released, error) {
	var out api.Released
	if f.AgentID == "" && f.TaskID == "" && f.SessionID == "" {
		return out, problem.InvalidReservation.Errorf("agent_id, task_id or session_id is required")
	}
	q, err := n.parseFilter(&f)
	if err != nil {
		return out, err
	}
	if cutoff.Of(ctx).Epoch != 0 && f.Name == "" && f.Repository == "" {
		return out, problem.InvalidReservation.Errorf("epoch requires name or repository: unrelated reservations can have the same epoch")
	}
	asOf, err := n.Cutoff(ctx, fmt.Sprintf("release %q", []string{q.Fleet, q.Agent, f.TaskID, q.Session, q.Repository, q.Path, q.Name, q.State}), q.Shards...)
	if err != nil {
		return out, err
	}
	caller := api.CallerOf(ctx)
	for more := true; more; {
		var list []task.Reservation
		if list, more, err = n.list(ctx, q); err != nil {
			return out, err
		}
		var ids []ledger.TaskID
		for i := range list {
			q.After = list[i].ID
			if caller.SpeaksFor(list[i].Agent) && (blocks || list[i].Block == "") {
				ids = append(ids, list[i].ID)
			}
		}
		done, err := n.end(ctx, asOf, ids, by, reason)
		if out.Released += done; err != nil {
			return out, err
		}
	}
	return out, nil
}

// ReadCutoff returns the current cutoff of the shards in a scope; see package cutoff.
func (n *Reserve) ReadCutoff(ctx context.Context, s api.CutoffScope) (api.Cutoff, error) {
	var shards []uint32
	all := s == api.CutoffScope{}
	if all || s.Repository != "" {
		q, err := n.parseFilter(&api.ReservationFilter{Repository: s.Repository})
		if err != nil {
			return api.Cutoff{}, err
		}
		shards = q.Shards
	}
	if all || s.Leaders {
		shards = append(shards, spec.ControlShard)
	}
	if s.ReservationID != "" {
		id, err := n.reservationID(s.ReservationID)
		if err != nil {
			return api.Cutoff{}, err
		}
		shards = append(shards, id.Shard())
	}
	c, err := n.CurrentCutoff(ctx, shards)
	return api.Cutoff{Cutoff: c.String()}, err
}

// Over releases the reservations of a session or agent that has ended, in the fleets that the caller may
// access. If there are none, it writes nothing to the log.
func (n *Reserve) Over(ctx context.Context, f api.ReservationFilter) error {
	if n.FormatOf(spec.ControlShard) < ledger.Format2 {
		return nil // older formats have no reservations
	}
	c := api.CallerOf(ctx)
	f.FleetID = cmp.Or(f.FleetID, c.Fleet)
	blocks := f.AgentID == "" // they belong to their tasks, which outlive an agent
	_, err := n.releaseMatching(api.WithCaller(ctx, api.Caller{}.Hiding(c.Hidden)), f, "", "the session or agent has ended", blocks)
	return err
}

// end releases reservations and returns how many of them existed.
func (n *Reserve) end(ctx context.Context, asOf cutoff.Cutoff, ids []ledger.TaskID, by, reason string) (done int, err error) {
	if e := spec.CheckBy(by); e != nil {
		return 0, e
	}
	if len(reason) > MaxReasonBytes {
		return 0, problem.InvalidReservation.Errorf("reason has %d bytes; the limit is %d", len(reason), MaxReasonBytes)
	}
	if err := n.Upgraded(ctx, "reservations"); err != nil {
		return 0, err
	}
	epoch := cutoff.Of(ctx).Epoch
	if epoch != 0 && asOf == nil {
		return 0, problem.UpgradeNotFinished("release by epoch")
	}
	slices.SortFunc(ids, ledger.TaskID.Compare)
	for len(ids) > 0 {
		shard, k := ids[0].Shard(), 1
		for k < len(ids) && k < maxReleased && ids[k].Shard() == shard {
			k++
		}
		cmds := make([]ledger.Command, k)
		for i, id := range ids[:k] {
			if asOf == nil {
				cmds[i] = &task.Unreserve{IDs: []ledger.TaskID{id}, By: by, Reason: spec.SanitizeText(reason)}
			} else {
				cmds[i] = &task.UnreserveAsOf{ID: id, AsOf: asOf[shard], Epoch: epoch, By: by, Reason: spec.SanitizeText(reason)}
			}
		}
		for _, a := range n.Do(ctx, shard, cmds) {
			switch {
			case a.Err != nil:
				err = problem.From(a.Err)
			case a.Outcome.Code != ledger.OK:
				err = problem.RefusedReservation(a.Outcome, "")
			case !a.Outcome.Replayed:
				done++
			}
		}
		if ids = ids[k:]; err != nil {
			return done, err
		}
	}
	return done, nil
}

type ruleRequest struct {
	Fleet string `json:"fleet"`
}

// Rule returns a fleet's reservation policy.
func (n *Reserve) Rule(ctx context.Context, fleet string) (api.ReservationRule, error) {
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodReservationRule, ruleRequest{fleet}, n.ruleHere)
}

func (n *Reserve) ruleHere(ctx context.Context, q ruleRequest) (api.ReservationRule, error) {
	out := api.ReservationRule{FleetID: q.Fleet}
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return out, err
	}
	n.Control.View(func(c *control.Control) {
		is := c.StrictnessOf(q.Fleet)
		out.Strict, out.Across = is.Strict, is.Across
		for _, x := range c.Strictnesses() {
			if x.Fleet == q.Fleet {
				out.By, out.SetAt = x.By, spec.TimePtr(x.SetMillis)
			}
		}
	})
	return out, nil
}

// SetRule sets the policy for a fleet's new reservations. If remove is true, it resets the policy
// to the default.
func (n *Reserve) SetRule(ctx context.Context, r api.ReservationRule, remove bool) (api.ReservationRule, error) {
	r.SetAt = nil
	if e := cmp.Or(spec.CheckBy(r.By), spec.CheckNames("fleet_id", r.FleetID), spec.CheckText("fleet_id", r.FleetID)); e != nil {
		return r, e
	}
	if err := n.Upgraded(ctx, "reservations"); err != nil {
		return r, err
	}
	c := &control.FleetReservations{Fleet: r.FleetID, Strict: r.Strict, Across: r.Across, Remove: remove, By: r.By}
	var all []control.Strictness
	n.Control.View(func(x *control.Control) { all = x.Strictnesses() })
	weaker := slices.ContainsFunc(all, func(x control.Strictness) bool {
		return x.Fleet == control.EveryFleet && (x.Strict && !r.Strict || x.Across && !r.Across)
	})
	return r, n.fleets.Change(ctx, fleet.Change{Setting: c, Remove: remove, MeetsDefault: !weaker}, func() error {
		return n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.InvalidReservation.Errorf("%s", o.Detail) })
	})
}
