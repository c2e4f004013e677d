package audit

import (
	"context"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// LedgerHeadsAt returns this node's tree heads at the given shard sizes. Two logs are consistent if
// the longer one has the shorter one's head at that size.
func (n *Audit) LedgerHeadsAt(ctx context.Context, sizes map[uint32]uint64) ([]api.LedgerHead, error) {
	heads := make([]api.LedgerHead, 0, len(sizes))
	for _, shard := range slices.Sorted(maps.Keys(sizes)) {
		if n.Store.Journal(shard) == nil {
			return nil, problem.NoReplica(shard)
		}
		h, err := n.HeadAt(ctx, shard, sizes[shard])
		if err != nil {
			return nil, err
		}
		heads = append(heads, api.LedgerHead{Shard: shard, Size: h.Size, Hash: hex.EncodeToString(h.Root[:])})
	}
	return heads, nil
}

// HeadAt returns a shard's tree head at an earlier size. It uses the stored hashes, or recomputes
// the head from the journal.
func (n *Audit) HeadAt(ctx context.Context, shard uint32, size uint64) (proof.Head, error) {
	if l, err := n.MerkleLog(shard); err == nil && size <= l.Head().Size {
		if h, err := l.HeadAt(size); err == nil {
			return h, nil
		}
	}
	from, err := n.FloorHere(shard)
	if err != nil {
		return proof.Head{}, err
	}
	if size < from.Records {
		return proof.Head{}, errArchived(shard, &from.Floor)
	}
	tree := from.tree.Clone()
	if size > tree.Size {
		bad, err := n.walkShard(ctx, shard, from.position, func(r *ledger.Record, body []byte, _ position) bool {
			tree.Append(proof.Leaf(body))
			return r.Seq < size
		})
		if err == nil && bad != nil {
			err = n.errCorrupt(bad)
		}
		if err != nil {
			return proof.Head{}, err
		}
	}
	if tree.Size != size {
		return proof.Head{}, problem.NotThereYet.Errorf("shard %d has %d records on this node; %d are required", shard, tree.Size, size)
	}
	return proof.Head{Shard: shard, Size: size, Root: tree.Root()}, nil
}
