package sites

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxReasonBytes limits the part of a copy's error that a comparison repeats.
const maxReasonBytes = 256

// keyRound matches what a step appends to the key of an effect that was rolled back.
var keyRound = regexp.MustCompile(`~\d+$`)

// Compare returns what a link holds in this cluster: its outbound tasks, or its carriers.
func (s *Service) Compare(ctx context.Context, in api.LinkCompare) (api.LinkState, error) {
	ctx, e, err := s.admit(ctx, &in.LinkRef)
	if err != nil {
		return api.LinkState{}, err
	}
	compare := e.compareHeld
	if in.Carriers {
		compare = e.compareCarriers
	}
	now := e.r.LedgerMillis()
	e.confirmByComparison(&in, now)
	e.pausesMillis = in.PausesMillis
	out, err := compare(ctx, in.Digest)
	if !in.Carriers && e.hasFormat9() {
		out.AsOfMillis = now
		if len(out.Blocked) > 0 {
			out.PausesMillis = max(in.PausesMillis, e.fleets.PausesMillis())
		}
	}
	if e.hasFormat7() {
		out.Format = int(e.r.FormatOf(spec.ControlShard))
	}
	for _, b := range out.Blocked {
		for _, id := range b.IDs {
			out.BlockedDigest.Add(id+b.Reason, 0)
		}
	}
	if out.BlockedDigest == in.Blocked {
		out.Blocked = nil
	}
	return out, err
}

// compareHeld reads the leases first, so that it finds an effect that is cancelled in between.
func (e *end) compareHeld(ctx context.Context, known api.LinkDigest) (out api.LinkState, _ error) {
	leases, err := e.leases(ctx, true)
	if err != nil {
		return out, err
	}
	if out.Same = leases.Digest == known; !out.Same {
		out.Running = leases.List
	}
	if out.Blocked, err = e.pausedTasks(ctx); err != nil {
		return out, err
	}
	err = e.eachTask(ctx, api.TaskFilter{AgentID: e.agent, States: []string{ledger.StateUnknown.String()}, Brief: true}, func(t *api.Task) {
		if e.awaits(t) && !t.AwaitsLink { // the list omits the mark
			whole, err := e.read(ctx, t.TaskID)
			if err != nil {
				return // a later comparison finds it again
			}
			t = whole
		}
		if e.awaits(t) && e.fleets.Serves(e.fleet, t.FleetID) {
			out.Unknown = append(out.Unknown, holdOf(t))
		}
	})
	return out, err
}

// carrier is an unfinished carrier.
type carrier struct {
	api.Carrier
	epoch     uint64 // of the link's lease; 0: it has none
	suspended bool   // it waits for its copy
}

func (e *end) openCarriers(ctx context.Context) (list []carrier, _ error) {
	open := []string{ledger.StateSubmitted.String(), ledger.StateReady.String(), ledger.StateAssigned.String(), ledger.StateRunning.String()}
	err := e.eachTask(ctx, api.TaskFilter{FleetID: e.fleet, Action: api.CarrierAction, Target: e.site, States: open}, func(t *api.Task) {
		c := carrier{Carrier: api.Carrier{CarrierID: t.TaskID}, suspended: t.Suspended}
		_ = json.Unmarshal(t.Input, &c.CarrierInput) // the link closes a carrier that names no task
		if e.runs(t) {
			c.epoch = t.Epoch
		}
		list = append(list, c)
	})
	return list, err
}

func (e *end) compareCarriers(ctx context.Context, known api.LinkDigest) (out api.LinkState, _ error) {
	carriers, err := e.openCarriers(ctx)
	if err != nil {
		return out, err
	}
	var digest api.LinkDigest
	waiting := carriersByKey{}
	for _, c := range carriers {
		digest.Add(c.CarrierID, 0)
		out.Carriers = append(out.Carriers, c.Carrier)
		if c.epoch != 0 {
			out.Leased = append(out.Leased, api.Held{TaskID: c.CarrierID, Epoch: c.epoch})
		}
		if c.suspended {
			waiting[c.Key] = append(waiting[c.Key], c.CarrierID)
		}
	}
	if out.Same = digest == known; out.Same {
		out.Carriers = nil
	}
	out.HasPaused = slices.ContainsFunc(e.fleets.LocalPauses(ctx), func(p api.Pause) bool { return p.Site == e.site })
	if len(waiting) == 0 {
		return out, nil
	}
	if out.Blocked, err = e.blockedCopies(ctx, waiting); err != nil {
		return out, err
	}
	out.Stalled, err = e.stalledCopies(ctx, waiting)
	return out, err
}

// carriersByKey lists the suspended carriers by the key of their copy, without its scope.
type carriersByKey map[string][]string

// carriersOf returns the carriers that wait for a task. Tasks of other origins can have the same key.
func (e *end) carriersOf(ctx context.Context, t *api.Task, waiting carriersByKey) []string {
	found := waiting[t.IdempotencyKey]
	if found == nil {
		found = waiting[keyRound.ReplaceAllString(t.IdempotencyKey, "")]
	}
	return slices.DeleteFunc(slices.Clone(found), func(carrier string) bool {
		if carrier == t.ParentTaskID {
			return false
		}
		id, _ := e.openCopyOf(ctx, carrier) // after an error, a later comparison finds it
		return id != t.TaskID
	})
}

// stalledCopies returns the copies that no worker can finish at present.
func (e *end) stalledCopies(ctx context.Context, waiting carriersByKey) (list []api.StalledCopy, _ error) {
	var copies []api.Task
	stalled := []string{ledger.StateAwaitingApproval.String(), ledger.StateUnknown.String()}
	var carriers [][]string
	err := e.eachTask(ctx, api.TaskFilter{FleetID: e.fleet, States: stalled, Brief: true}, func(t *api.Task) {
		if found := e.carriersOf(ctx, t, waiting); len(found) > 0 {
			carriers = append(carriers, found)
			copies = append(copies, *t)
		}
	})
	if err != nil {
		return nil, err
	}
	for i, s := range forEach(copies, func(t *api.Task) api.StalledCopy { return e.describeStall(ctx, t) }) {
		for _, s.CarrierID = range carriers[i] {
			list = append(list, s)
		}
	}
	return list, nil
}

func (e *end) describeStall(ctx context.Context, t *api.Task) api.StalledCopy {
	switch {
	case !isUnknown(t):
		return api.StalledCopy{Reason: approvalNote(t.TaskID, e.name())}
	case e.mayStillChange(t) || e.isOpen(ctx, t.VerifyTaskID) || e.isOpen(ctx, t.CheckTaskID):
		return api.StalledCopy{Reason: fmt.Sprintf("its copy %s is being verified at %s", t.TaskID, e.name())}
	}
	return api.StalledCopy{Doubted: t.Epoch, Reason: fmt.Sprintf("its copy %s is unknown at %s: %s", t.TaskID, e.name(), spec.Truncate(t.LastError, maxReasonBytes))}
}

// isOpen reports whether a task may be unfinished. id may be empty.
func (e *end) isOpen(ctx context.Context, id string) bool {
	if id == "" {
		return false
	}
	t, err := e.tasks.Task(ctx, id, 0)
	return !isMissing(err) && t.CompletedAt == nil
}

// mayStillChange reports whether the worker of an unknown effect may yet perform it. The origin would then take a
// verifier's "no" for evidence.
func (e *end) mayStillChange(t *api.Task) bool {
	id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
	until := t.UpdatedAt.UnixMilli() + int64(t.LeaseSeconds*1000)
	if replica := e.r.TaskShard(id.Shard()); replica != nil {
		stored, ok, err := replica.Peek(id)
		if err != nil || !ok || stored.State != ledger.StateUnknown || stored.Epoch != t.Epoch { // the replica is behind
			return true
		}
		until = stored.Txn.Inquiry.ActiveMillis
	}
	return t.AwaitsLink || until > e.r.LedgerMillis()
}
