package audit

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/problem"
)

// CreatedFrom returns the tasks whose [task.Lookup] has one of origins as Origin or CreatedIn, according to this node's
// journal of a shard. The result may list a task twice. sends holds the records of their messages to busy keys.
func (n *Audit) CreatedFrom(ctx context.Context, shard uint32, origins []ledger.TaskID) (found []ledger.TaskID, sends []*ledger.Record, _ error) {
	journal := n.journal(shard)
	if journal == nil {
		return nil, nil, problem.ErrNotLeader
	}
	index, err := n.MerkleLogs.index(shard, journal)
	if err != nil {
		return nil, nil, problem.Internal(err)
	}
	start, err := n.FloorHere(shard)
	if err != nil {
		return nil, nil, err
	}
	wanted := func(id ledger.TaskID) bool { return !id.IsZero() && slices.Contains(origins, id) }
	var record task.Lookup
	var bad error
	read := func(offset int64, toEnd bool) bool {
		err := journal.Read(offset, func(_, _ int64, b []byte) bool {
			bad = cmp.Or(record.Read(b), ctx.Err())
			matches := !record.Origin.IsZero() && (wanted(record.Origin) || wanted(record.CreatedIn))
			switch {
			case !matches || bad != nil:
			case record.Task.IsZero():
				var send *ledger.Record
				send, bad = ledger.DecodeRecord(b)
				sends = append(sends, send)
			default:
				found = append(found, record.Task)
			}
			return toEnd && bad == nil
		})
		bad = cmp.Or(bad, err)
		return bad == nil
	}
	unindexed := journal.Size()
	for _, id := range origins {
		_, end, err := index.Find(start.Records+1, []merkle.Term{merkle.TermOf(task.FieldOrigin, id[:])}, math.MinInt64, math.MaxInt64,
			func() bool { return true }, func(_ uint64, offset int64) bool { return read(offset, false) })
		if errors.Is(err, merkle.ErrIndex) {
			end, err = 0, index.Renew()
		}
		if err = cmp.Or(err, bad); err != nil {
			return nil, nil, err
		}
		unindexed = min(unindexed, end)
	}
	read(max(unindexed, start.offset), true)
	return found, sends, bad
}
