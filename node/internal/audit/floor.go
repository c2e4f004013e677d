package audit

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// A journal may start after the shard's first record, because earlier records were archived or dropped. The
// journal's start is called the floor. A note stored with the journal summarizes the missing records. Reads
// begin at the floor and tell the caller about it. A request for an earlier record fails with an error that
// gives the location of the archive.

// ownJournal is a shard's journal on this node.
type ownJournal struct {
	raftstore.Journal
	store *raftstore.Store
	shard uint32
}

// Floor implements merkle.Journal.
func (j ownJournal) Floor() (int64, []byte) { return j.store.JournalFloor(j.shard) }

// journal returns a shard's local journal, or nil if there is no local replica.
func (n *Audit) journal(shard uint32) merkle.Journal {
	if j := n.Store.Journal(shard); j != nil {
		return ownJournal{j, n.Store, shard}
	}
	return nil
}

// floor is the start position of a journal.
type floor struct {
	position
	tree proof.Tree // Merkle tree of the records before the floor
	merkle.Floor
}

func readFloor(shard uint32, start int64, note []byte) (floor, error) {
	f, head, tree, err := merkle.ReadFloor(shard, note)
	if err != nil {
		return floor{}, problem.Internal(err)
	}
	return floor{position{start, head}, tree, f}, nil
}

// FloorHere returns the start of a shard's local journal. Earlier records were archived or dropped.
func (n *Audit) FloorHere(shard uint32) (floor, error) {
	start, note := n.Store.JournalFloor(shard)
	return readFloor(shard, start, note)
}

// floorOf returns a shard's floor from the local replica, or from a node that has one.
func (n *Audit) floorOf(ctx context.Context, shard uint32) (floor, error) {
	if n.Store.Journal(shard) != nil {
		return n.FloorHere(shard)
	}
	return n.remoteFloor(ctx, shard)
}

func (n *Audit) remoteFloor(ctx context.Context, shard uint32) (floor, error) {
	a, err := atOtherHolder[route.HeadResponse](ctx, n, shard, route.MethodHead, route.ShardRequest{Shard: shard})
	if err != nil {
		return floor{}, err
	}
	return readFloor(shard, a.Start, a.Note)
}

// archived describes the records before the floor. It returns nil if there are none.
func (f *floor) archived(shard uint32) *api.Archived {
	if f.Records == 0 {
		return nil
	}
	return &api.Archived{Shard: shard, Records: f.Records, File: f.Archive, NodeID: f.Node, Pruned: f.Pruned, Checkpoint: f.Checkpoint}
}

// errTrimmed returns the error for a read that reached archived records.
func (n *Audit) errTrimmed(shard uint32) error {
	f, err := n.FloorHere(shard)
	if err != nil {
		return err
	}
	if f.Records == 0 {
		return problem.Internal(fmt.Errorf("shard %d: %w", shard, raftstore.ErrTrimmed))
	}
	return errArchived(shard, &f.Floor)
}

// errArchived returns the error for a request for records below the floor f.
func errArchived(shard uint32, f *merkle.Floor) *api.Error {
	return problem.Archived(shard, problem.Trimmed{Records: f.Records, Pruned: f.Pruned, Archive: f.Archive, Node: f.Node})
}
