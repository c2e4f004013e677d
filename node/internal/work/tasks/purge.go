package tasks

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

func (b *bulk) purge(ctx context.Context, items []*bulkItem) {
	if !b.wholeFleet {
		b.refuseNeeded(ctx, items, b.ancestorsAtCutoff())
	}
	items = slices.DeleteFunc(slices.Clone(items), func(x *bulkItem) bool { return x.err != nil })
	if len(items) == 0 {
		return
	}
	var ids []ledger.TaskID
	for _, x := range items {
		ids = append(ids, x.id)
		x.commands = b.purgeCommands(x)
	}
	for shard := uint32(1); shard < b.tasks.Shards(); shard++ { // first, because a repeat finds no deleted task
		if err := b.tasks.commitErasures(ctx, shard, []ledger.Command{&task.EraseCopies{Tasks: ids}}); err != nil {
			for _, x := range items {
				x.err = problem.From(err)
			}
			return
		}
	}
	b.commit(ctx, items, func(x *bulkItem, o ledger.Outcome) {
		x.record(o)
		if o.Replayed {
			x.refuse("it was retried, or its rollback is not over", "see `quorate task why "+x.TaskID+"`")
		}
	})
	b.recheck(ctx, items, func(_ *bulkItem, now *api.Task) bool { return now == nil })
	b.forgetOutput(items)
}

// forgetOutput deletes the logs and streams of the purged tasks that have run.
func (b *bulk) forgetOutput(items []*bulkItem) {
	var ids []ledger.TaskID
	for _, x := range items {
		if x.changed && x.Epoch > 0 {
			ids = append(ids, x.id)
		}
	}
	b.tasks.forgetOutput(ids)
}

func (b *bulk) purgeCommands(x *bulkItem) []ledger.Command {
	erase := &task.Erase{ID: x.id, By: b.by, Reason: b.reason}
	if b.wholeFleet {
		return []ledger.Command{erase, &task.EvictSettled{BeforeMillis: math.MaxInt64, IDs: []ledger.TaskID{x.id}}}
	}
	before := b.cutoff.of(x.id) + 1
	if api.ExactlyOnce(x.Guarantee) { // its key stays, so that the effect is not repeated
		return []ledger.Command{b.cutoff.guard(x.id, erase), &task.EvictEffects{BeforeMillis: before, Effects: []task.EvictedEffect{{ID: x.id}}}}
	}
	return []ledger.Command{b.cutoff.guard(x.id, erase), &task.EvictSettled{BeforeMillis: before, IDs: []ledger.TaskID{x.id}}}
}

// ancestorsAtCutoff treats a workflow that finished after the cutoff as unfinished, because the confirmed count
// has excluded its children.
func (b *bulk) ancestorsAtCutoff() *ancestry {
	read := b.tasks.retentionPolicy().ancestors.read
	return &ancestry{read: func(id ledger.TaskID) ancestor {
		x := read(id)
		if x.finished > 0 && x.finished > b.cutoff.of(id) {
			x.neededUntil = stillNeeded
		}
		return x
	}}
}

// predictPurge refuses the tasks that will still be needed once the selected workflows are purged.
func (b *bulk) predictPurge(ctx context.Context, items []*bulkItem) error {
	f := b.filter
	f.Cursor = ""
	f.Limit = 1
	q, err := b.tasks.newQuery(ctx, f, api.CallerOf(ctx).Hidden(), cursorQuery)
	if err != nil {
		return err
	}
	read := b.ancestorsAtCutoff().read
	b.refuseNeeded(ctx, items, &ancestry{read: func(id ledger.TaskID) ancestor {
		x := read(id)
		mayBePurged := x.neededUntil > 0 && x.neededUntil != stillNeeded && strings.HasSuffix(id.String(), f.ID)
		if err != nil || !mayBePurged {
			return x
		}
		r := listRequest{Shard: id.Shard(), Filter: q.filter, Hidden: q.hidden}
		r.Filter.ID = id.String()
		var selected listResponse
		selected, err = b.tasks.listShard(ctx, route.MethodTasks, r)
		if len(selected.Tasks) > 0 && b.cutoff.covers(id, &selected.Tasks[0]) && !selected.Tasks[0].RollbackFailed {
			x.neededUntil = 0
		}
		return x
	}})
	return err
}

// refuseNeeded refuses the tasks that retention also keeps for the sake of other work.
func (b *bulk) refuseNeeded(ctx context.Context, items []*bulkItem, ancestors *ancestry) {
	open := map[[2]string]bool{}
	inOpenSession := func(x *bulkItem) bool {
		session := [2]string{x.FleetID, x.SessionID}
		if _, known := open[session]; !known {
			open[session] = x.SessionID != "" && b.tasks.sessionOpen(ctx, x.FleetID, x.SessionID)
		}
		return open[session]
	}
	closes := closeWait{tasks: b.tasks}
	read := ancestors.read
	ancestors.read = func(id ledger.TaskID) ancestor { // a carrier also keeps the descendants of its copy
		x := read(id)
		if x.neededUntil != stillNeeded {
			return x
		}
		closes.await(ctx, id)
		return read(id)
	}
	for _, x := range items {
		workflow := ancestors.neededBy(x.Task)
		switch {
		case x.RollbackFailed, x.Role == task.RoleSaga.String() && x.State == "failed":
			x.refuse("its rollback has failed", "see `quorate task why "+x.TaskID+"`")
		case workflow != "":
			x.refuse("its workflow may still need it", "keep it until its workflow has completed, because a retry or rollback uses it; see `quorate task why "+workflow+"`")
		case spec.NamesTask(x.Rollback) && inOpenSession(x):
			x.refuse("its session may still roll it back", "purge it when the session's tasks have finished")
		}
	}
	b.refuseUnreported(ctx, items)
}

// refuseUnreported keeps a retried copy until its link has reported the result. Otherwise the original would remain
// a dead letter, and its retry would repeat the work.
func (b *bulk) refuseUnreported(ctx context.Context, items []*bulkItem) {
	byFleet := map[string][]*bulkItem{}
	for _, x := range items {
		completedByRetry := x.State == ledger.StateCompleted.String() && x.RetriedAt != nil
		if x.err == nil && completedByRetry && OriginalFollows(x.Task) {
			byFleet[x.FleetID] = append(byFleet[x.FleetID], x)
		}
	}
	for fleet, copies := range byFleet {
		unreported, err := b.tasks.Links.UnreportedCopies(ctx, fleet)
		for _, x := range copies {
			x.err = problem.FromOrNil(err)
			if unreported[x.TaskID] {
				x.refuse("its result has not reached the linked cluster", "purge it when the link has reported the result; see `quorate site list`")
			}
		}
	}
}

// sessionOpen reports whether a session has an unfinished task or a failed rollback. It returns
// true on error.
func (n *Tasks) sessionOpen(ctx context.Context, fleet, session string) bool {
	for _, f := range []api.TaskFilter{{RollbackFailed: true}, {States: []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back"}}} {
		f.FleetID, f.SessionID, f.Limit = fleet, session, 1
		for {
			p, err := n.Tasks(ctx, f)
			if err != nil || len(p.Tasks) > 0 {
				return true
			}
			if f.Cursor = p.NextCursor; f.Cursor == "" {
				break
			}
		}
	}
	return false
}
