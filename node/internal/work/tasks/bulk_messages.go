package tasks

import (
	"context"
	"math"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxMessageReads limits the pages of keys that one request reads.
const maxMessageReads = 2 * ledger.MaxTaskShards

// messageSearch requests a page of [task.Tasks.FindMessages].
type messageSearch struct {
	Filter   api.TaskFilter `json:"filter"`
	Hidden   []string       `json:"hidden,omitempty"`
	ByMillis int64          `json:"by_ms"`
	After    task.KeyHash   `json:"after"`
}

func (q *messageSearch) search() *task.Search {
	return new(searchOf(&listRequest{Filter: q.Filter, Hidden: q.Hidden}))
}

// messagePosition is the progress of a cancellation through the keys.
type messagePosition struct {
	ShardsDone uint32 `json:"s,omitempty"`
	After      []byte `json:"a,omitempty"`
	Done       bool   `json:"d,omitempty"`
}

// messagePage cancels or counts the messages at a position, and advances the position.
func (b *bulk) messagePage(ctx context.Context, at *messagePosition, dryRun bool) (out api.BulkResult, _ error) {
	n := b.tasks
	if !b.verb.messages || at.Done || n.FormatOf(spec.ControlShard) < ledger.Format6 {
		at.Done = true
		return out, nil
	}
	q, err := b.messageSearch(ctx)
	if err != nil {
		return out, err
	}
	for reads := 0; reads < maxMessageReads && out.Matched < api.MaxPage; reads++ {
		shard := at.ShardsDone + 1
		if shard >= n.Shards() || !q.search().SelectsMessages() {
			*at = messagePosition{Done: true}
			break
		}
		q.ByMillis = b.cutoff.ofShard(shard)
		if b.wholeFleet {
			q.ByMillis = math.MaxInt64
		}
		q.After = task.KeyHash{}
		copy(q.After[:], at.After)
		found, err := route.OnLeader(ctx, n.Router, shard, route.MethodRelatedTasks, relatedRequest{Shard: shard, Messages: q}, n.relatedLocal)
		count := len(found.Messages)
		if err == nil && !dryRun {
			count, err = b.cancelMessages(ctx, shard, found.Messages)
			out.Done += count
		}
		out.Matched += count
		out.Messages += count
		if err != nil {
			return out, err
		}
		at.After = found.NextKey[:]
		if found.NextKey == (task.KeyHash{}) {
			*at = messagePosition{ShardsDone: shard}
		}
	}
	return out, nil
}

func (b *bulk) messageSearch(ctx context.Context) (*messageSearch, error) {
	q := &messageSearch{Filter: b.filter}
	q.Filter.Cursor = ""
	if !b.wholeFleet {
		q.Hidden = api.CallerOf(ctx).Hidden()
	}
	return q, b.tasks.normalize(ctx, &q.Filter)
}

// cancelMessages returns how many of the messages it has cancelled. A run may have read the others meanwhile.
func (b *bulk) cancelMessages(ctx context.Context, shard uint32, messages []task.FoundMessage) (cancelled int, err error) {
	cmds := make([]ledger.Command, len(messages))
	for i, m := range messages {
		cmds[i] = &task.KeyCancel{Key: m.Key, Message: m.Message, By: b.by, Reason: b.reason}
		if !m.Run.IsZero() { // the leader adds the run's lease to a Cancel
			cmds[i] = &task.Cancel{ID: m.Run, By: b.by, Reason: b.reason}
		}
	}
	return b.tasks.CommitCancellations(ctx, shard, cmds)
}

// CommitCancellations commits cancellations of one shard's messages and runs in order, and returns how many took effect.
// It is no error that a run has already ended.
func (n *Tasks) CommitCancellations(ctx context.Context, shard uint32, cmds []ledger.Command) (cancelled int, err error) {
	n.Decide(ctx, cmds, func(int) uint32 { return shard }, func(_ int, a route.CommandResult) {
		switch o := a.Outcome; {
		case a.Err != nil:
			err = problem.From(a.Err)
		case o.Code == ledger.OK && !o.Replayed:
			cancelled++
		case o.Code != ledger.OK && o.Code != ledger.BadState && o.Code != ledger.NotFound:
			err = problem.Refused(o, o.ID)
		}
	})
	return cancelled, err
}
