package audit

import (
	"bufio"
	"context"
	"io"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Export streams records in the export format of package ledger/proof, using constant memory. The map sizes
// gives the number of records per shard; if it is nil, Export writes every record that this node has.
// For a caller that is restricted to a fleet, it withholds all other records, except those that report a loss of history.
func (n *Audit) Export(ctx context.Context, sizes map[uint32]uint64, w io.Writer) error {
	caller := api.CallerOf(ctx)
	if caller.Fleet == "" && (caller.Confined() || n.hidesPurgedFleets(&caller)) {
		return problem.CoversClosedFleets("an export without a filter")
	}
	c := proof.Checkpoint{Cluster: [16]byte(n.ID.ClusterID)}
	starts, before := map[uint32]floor{}, map[uint32]proof.Tree{}
	for shard := range n.Shards() {
		if int(shard) == len(sizes) && slices.Contains(n.Growth().Generations, shard-1) {
			break // the checkpoint predates the remaining shards
		}
		have, err := n.recordCount(ctx, shard)
		if err != nil {
			return err
		}
		size, given := sizes[shard]
		switch {
		case sizes == nil:
			size = have
		case !given || size > have:
			return problem.NotThereYet.Errorf("shard %d has %d records on this node, but the checkpoint covers %d", shard, have, size).
				WithHint("retry shortly, or send the request to the node that created the checkpoint")
		}
		f, err := n.floorOf(ctx, shard)
		if err != nil {
			return err
		}
		if size < f.Records {
			return errArchived(shard, &f.Floor)
		}
		if starts[shard] = f; f.Records > 0 {
			before[shard] = f.tree
		}
		c.Shards = append(c.Shards, proof.Head{Shard: shard, Size: size})
	}
	buf := bufio.NewWriterSize(w, 64<<10)
	h := proof.NewHeader(&c, before)
	h.Fleet = caller.Fleet
	if _, err := buf.Write(h.Append(nil)); err != nil {
		return err
	}
	for _, s := range c.Shards {
		if err := n.exportShard(ctx, s, starts[s.Shard], &caller, buf); err != nil {
			return err
		}
	}
	return buf.Flush()
}

func (n *Audit) exportShard(ctx context.Context, s proof.Head, from floor, caller *api.Caller, w io.Writer) error {
	lines := proof.Lines{Shard: s.Shard, Tree: from.tree.Clone()}
	var out []byte
	var failed error
	if s.Size == from.Records {
		return nil
	}
	bad, err := n.walkShard(ctx, s.Shard, from.position, func(r *ledger.Record, body []byte, at position) bool {
		_, loss := r.LostSince()
		own := r.Fleet == caller.Fleet && !n.OfPurgedFleet(caller, r)
		if caller.Fleet == "" || own || loss {
			out = lines.Append(out[:0], body, r)
		} else {
			out = lines.Withhold(out[:0], body)
		}
		_, failed = w.Write(out)
		return failed == nil && r.Seq < s.Size
	})
	switch {
	case failed != nil:
		return failed
	case err != nil:
		return err
	case bad != nil:
		return n.errCorrupt(bad)
	case lines.Tree.Size != s.Size:
		return problem.NotThereYet.Errorf("shard %d ended at record %d of %d", s.Shard, lines.Tree.Size, s.Size)
	}
	return nil
}

// recordAt reads one record.
func (n *Audit) recordAt(ctx context.Context, shard uint32, seq uint64) (body []byte, rec *ledger.Record, err error) {
	from, err := n.floorOf(ctx, shard)
	if err != nil {
		return nil, nil, err
	}
	bad, err := n.walkShard(ctx, shard, from.position, func(r *ledger.Record, b []byte, _ position) bool {
		if r.Seq == seq {
			body, rec = slices.Clone(b), r
		}
		return r.Seq < seq
	})
	switch {
	case err != nil:
		return nil, nil, err
	case bad != nil:
		return nil, nil, n.errCorrupt(bad)
	case rec == nil:
		return nil, nil, problem.RecordGone(shard, seq)
	}
	return body, rec, nil
}
