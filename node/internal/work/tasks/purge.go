package tasks

import (
	"context"
	"math"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Purge cancels, erases and deletes the tasks of a disabled fleet. An effect whose outcome is unknown stays.
func (n *Tasks) Purge(ctx context.Context, fleet string) error {
	const reason = "its fleet is being purged"
	by := api.CallerOf(ctx).Name
	evict := func(id ledger.TaskID) ledger.Command {
		return &ledger.EvictSettled{BeforeMillis: math.MaxInt64, IDs: []ledger.TaskID{id}}
	}
	for _, command := range []func(ledger.TaskID) ledger.Command{
		func(id ledger.TaskID) ledger.Command { return &ledger.Cancel{ID: id, By: by, Reason: reason} },
		func(id ledger.TaskID) ledger.Command { return &ledger.Erase{ID: id, By: by, Reason: reason} },
		evict,
		evict, // a hook outlives its task
	} {
		if err := n.applyToFleet(ctx, fleet, command); err != nil {
			return err
		}
	}
	return nil
}

// applyToFleet applies a command to each task of a fleet, and ignores rejections.
func (n *Tasks) applyToFleet(ctx context.Context, fleet string, command func(ledger.TaskID) ledger.Command) error {
	for f := (api.TaskFilter{FleetID: fleet, Limit: api.MaxPage}); ; {
		page, err := n.Tasks(ctx, f)
		if err != nil {
			return err
		}
		byShard := map[uint32][]ledger.Command{}
		for i := range page.Tasks {
			id, _ := ledger.ParseTaskID(page.Tasks[i].TaskID)
			byShard[id.Shard()] = append(byShard[id.Shard()], command(id))
		}
		for shard, cmds := range byShard {
			for _, r := range n.Do(ctx, shard, cmds) {
				if r.Err != nil {
					return problem.From(r.Err)
				}
			}
		}
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			return nil
		}
	}
}
