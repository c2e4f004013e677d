package audit

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// Position is a point between two records of a shard. Journals are identical on all nodes, so a
// reader can resume from a Position on any node.
type Position struct {
	Seq    uint64 // sequence number of the preceding record
	Offset int64
	Hash   [32]byte
}

func exportPosition(p position) Position { return Position{p.head.Seq, p.offset, p.head.Hash} }

func importPosition(p Position) position {
	return position{p.Offset, ledger.Head{Seq: p.Seq, Hash: p.Hash}}
}

// End returns the position after a shard's last local record.
func (n *Audit) End(shard uint32) Position { return exportPosition(n.journalEnd(shard)) }

// Ends returns the position after the last acknowledged record of every shard, by shard.
func (n *Audit) Ends(ctx context.Context) (ends []Position, err error) {
	for shard := range n.Shards() {
		p, err := route.QueryLeader(ctx, n.Router, shard, route.MethodLogPosition, route.ShardRequest{Shard: shard}, n.endAtLeader)
		if err != nil {
			return nil, problem.From(err)
		}
		ends = append(ends, p)
	}
	return ends, nil
}

func (n *Audit) endAtLeader(ctx context.Context, q route.ShardRequest) (Position, error) {
	if leader, _ := n.Leaders.Of(q.Shard); leader != n.ID.RaftID {
		return Position{}, problem.ErrNotLeader
	}
	if err := n.Barrier(ctx, q.Shard); err != nil {
		return Position{}, err
	}
	return n.End(q.Shard), nil
}

// Floor returns the position before a shard's first local record.
func (n *Audit) Floor(shard uint32) (Position, error) {
	if n.Store.Journal(shard) == nil {
		return Position{}, problem.ErrNotLeader
	}
	start, err := n.FloorHere(shard)
	return exportPosition(start.position), err
}

// After passes the records that follow a position in a locally replicated shard to fn, until fn returns
// false. The result lost counts the records after that position that are no longer in the journal.
func (n *Audit) After(ctx context.Context, shard uint32, from Position, fn func(r *api.Record, next Position) bool) (lost uint64, err error) {
	if n.Store.Journal(shard) == nil {
		return 0, problem.ErrNotLeader
	}
	start, err := n.FloorHere(shard)
	if err != nil {
		return 0, err
	}
	at := importPosition(from)
	if from.Offset < start.offset || from.Seq == 0 {
		lost, at = start.Records-min(from.Seq, start.Records), start.position
	}
	var noteErr error
	bad, err := n.walkShard(ctx, shard, at, func(r *ledger.Record, body []byte, next position) bool {
		x := renderRecord(r, body)
		x.Old, x.New = "", "" // a webhook's receiver is not an auditor
		x.Bytes, noteErr = nil, n.fillNote(ctx, &x)
		return noteErr == nil && fn(&x, exportPosition(next))
	})
	if bad != nil {
		err = n.errCorrupt(bad)
	}
	return lost, cmp.Or(err, noteErr)
}
