package tasks

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	purgeRounds       = 16 // of cancelling, and of deleting
	purgePollInterval = 50 * time.Millisecond
	purgeWait         = 20 * time.Second // for the work of a shard's leader
)

// CheckPurge returns an error that names the tasks that keep a fleet from being purged. It changes nothing.
func (n *Tasks) CheckPurge(ctx context.Context, fleet string) error {
	_, err := n.checkPurge(ctx, fleet)
	return err
}

// checkPurge also reports whether the fleet has an unfinished task.
func (n *Tasks) checkPurge(ctx context.Context, fleet string) (open bool, _ error) {
	var owing, unknown []string
	states := []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back", "failed"}
	for f := (api.TaskFilter{FleetID: fleet, States: states, Limit: api.MaxPage}); ; {
		page, err := n.list(ctx, f, nil)
		if err != nil {
			return false, err
		}
		for i := range page.Tasks {
			t := &page.Tasks[i]
			open = open || !isTerminal(t.State)
			switch {
			case isOpenUndo(t):
				owing = append(owing, t.ParentTaskID)
			case owesUndo(t):
				owing = append(owing, t.TaskID)
			case mayBeActing(t):
				unknown = append(unknown, t.TaskID)
			}
		}
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			break
		}
	}
	if len(owing)+len(unknown) == 0 {
		return open, nil
	}
	slices.Sort(owing)
	return open, problem.FleetOwesUndo(fleet, slices.Compact(owing), unknown)
}

func isOpenUndo(t *api.Task) bool {
	return t.Role == task.RoleRollback.String() && !isTerminal(t.State)
}

// owesUndo reports whether a task's rollback is not over, or would start with its cancellation.
func owesUndo(t *api.Task) bool {
	if isTerminal(t.State) {
		return t.RollbackFailed || t.Role == task.RoleSaga.String()
	}
	return t.State == "rolling_back" || t.Undos > 0
}

// mayBeActing reports whether a task's effect has an unknown outcome, or would have one after its cancellation.
func mayBeActing(t *api.Task) bool {
	held := t.State == "assigned" || t.State == "running"
	return t.State == "unknown" || held && api.ExactlyOnce(t.Guarantee)
}

// Purge cancels, erases and deletes the tasks and unread messages of a disabled fleet. After a failure, the next call
// continues with the remaining tasks.
func (n *Tasks) Purge(ctx context.Context, fleet string) error {
	b := bulk{tasks: n, filter: api.TaskFilter{FleetID: fleet}, by: api.CallerOf(ctx).Name, reason: "its fleet is being purged", wholeFleet: true}
	for range purgeRounds {
		if err := n.awaitOutboxes(ctx); err != nil {
			return err
		}
		open, err := n.checkPurge(ctx, fleet)
		if err != nil {
			return err
		}
		b.verb = bulkVerbs[api.BulkCancel]
		if !open {
			b.verb = bulkVerbs[api.BulkPurge]
			if err := n.fencePurge(ctx, fleet); err != nil {
				return err
			}
		}
		for at := (bulkPosition{}); at.Pass != passesDone; {
			if _, err := b.page(ctx, &at); err != nil {
				return err
			}
		}
		if has, err := n.HasTasks(ctx, fleet); err != nil || !has {
			return err
		}
	}
	return problem.FleetInUse(fleet, []string{"task"}).WithHint("list them with quorate task list --fleet %s, and see quorate task why", fleet)
}

// fencePurge keeps late duplicates of cross-shard messages from creating the fleet's children again. The fleet's tasks must
// have finished. Before format 9 it does nothing.
func (n *Tasks) fencePurge(ctx context.Context, fleet string) error {
	if n.FormatOf(spec.ControlShard) < ledger.Format9 {
		return nil
	}
	if err := n.awaitOutboxes(ctx); err != nil { // the fence would postpone the last children of those tasks
		return err
	}
	newest, err := n.list(ctx, api.TaskFilter{FleetID: fleet, Newest: true, Limit: 1, Brief: true}, nil)
	if err != nil || len(newest.Tasks) == 0 {
		return err
	}
	fence := &task.FencePurge{Fleet: fleet, NewestMillis: idOf(newest.Tasks[0].TaskID).Millis()}
	for shard := uint32(1); shard < n.Shards(); shard++ {
		if err := n.commitErasures(ctx, shard, []ledger.Command{fence}); err != nil {
			return err
		}
	}
	return nil
}

// PurgeRows deletes a disabled fleet's other rows in the task shards, once its tasks, schedules and limits are gone.
func (n *Tasks) PurgeRows(ctx context.Context, fleet string) error {
	for _, k := range shard.StoredKinds {
		if k.Place != ledger.InTaskShard || k.Purge != ledger.PurgeRows && k.Purge != ledger.PurgeAwaits {
			continue
		}
		if err := n.purgeKind(ctx, fleet, k); err != nil {
			return err
		}
	}
	return nil
}

// purgeKind returns when no shard has a fleet's rows of one kind. Before format 6 it does nothing.
func (n *Tasks) purgeKind(ctx context.Context, fleet string, k shard.StoredKind) error {
	for shard := uint32(1); shard < n.Shards() && n.canPurgeRows(); shard++ {
		done, err := n.poll(ctx, func() (bool, error) { return n.purgeInShard(ctx, fleet, k, shard) })
		if err != nil {
			return err
		}
		if !done {
			return problem.FleetInUse(fleet, []string{k.Name}).WithHint("run quorate doctor, and repeat the purge")
		}
	}
	return nil
}

func (n *Tasks) canPurgeRows() bool { return n.FormatOf(spec.ControlShard) >= ledger.Format6 }

// purgeInShard makes one pass over a shard, and reports whether it has found no row.
func (n *Tasks) purgeInShard(ctx context.Context, fleet string, k shard.StoredKind, shard uint32) (empty bool, _ error) {
	empty = true
	for q := (fleetRowsRequest{Shard: shard, Fleet: fleet, Kind: k.Name}); ; {
		page, err := route.QueryLeader(ctx, n.Router, shard, route.MethodFleetRows, q, n.fleetRowsHere)
		empty = empty && len(page.Rows) == 0
		if err == nil && len(page.Rows) > 0 && k.Purge == ledger.PurgeRows {
			err = n.commitErasures(ctx, shard, []ledger.Command{&task.PurgeTaskRows{Fleet: fleet, Kind: k.Name, Rows: page.Rows, By: api.CallerOf(ctx).Name}})
		}
		if q.After = page.Next; err != nil || q.After == [16]byte{} {
			return empty, err
		}
	}
}

// awaitOutboxes returns when the shards have delivered the messages that they have sent to each other so far.
func (n *Tasks) awaitOutboxes(ctx context.Context) error {
	for shard := uint32(1); shard < n.Shards() && n.canPurgeRows(); shard++ {
		var sent uint64
		delivered, err := n.poll(ctx, func() (bool, error) {
			page, err := route.QueryLeader(ctx, n.Router, shard, route.MethodFleetRows, fleetRowsRequest{Shard: shard}, n.fleetRowsHere)
			if sent == 0 {
				sent = page.LastSent
			}
			return page.FirstUndelivered > sent, err
		})
		if err != nil {
			return err
		}
		if !delivered {
			return problem.NotThereYet.Errorf("shard %d has not delivered its messages to the other shards", shard).WithHint("run quorate doctor, and repeat the purge")
		}
	}
	return nil
}

// poll calls try until it returns true or an error, or until it has paused for purgeWait in total.
func (n *Tasks) poll(ctx context.Context, try func() (bool, error)) (bool, error) {
	for attempt := range purgeWait / purgePollInterval {
		if done, err := try(); done || err != nil {
			return done, err
		}
		if attempt == 0 { // the first attempt has usually done the work
			continue
		}
		select {
		case <-time.After(purgePollInterval):
		case <-ctx.Done():
			return false, problem.From(ctx.Err())
		}
	}
	return false, nil
}

type fleetRowsRequest struct {
	Shard uint32   `json:"shard"`
	Fleet string   `json:"fleet,omitempty"`
	Kind  string   `json:"kind,omitempty"` // empty: only the position of the outbox
	After [16]byte `json:"after"`
}

type fleetRowsResponse struct {
	Rows             []task.FleetRow `json:"rows,omitempty"`
	Next             [16]byte        `json:"next"`
	FirstUndelivered uint64          `json:"first_undelivered"`
	LastSent         uint64          `json:"last_sent"`
}

func (n *Tasks) fleetRowsHere(ctx context.Context, q fleetRowsRequest) (page fleetRowsResponse, err error) {
	m, err := n.CurrentShard(ctx, q.Shard)
	if err != nil {
		return page, err
	}
	m.View(func(l *task.Tasks) {
		page.FirstUndelivered, page.LastSent = l.OutboxRange()
		if q.Kind != "" {
			page.Rows, page.Next, err = l.FleetRows(q.Fleet, q.Kind, q.After)
		}
	})
	if err != nil {
		return page, problem.Internal(err)
	}
	return page, nil
}
