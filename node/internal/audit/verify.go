package audit

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/merkle"
	"golang.org/x/mod/sumdb/tlog"
)

// VerifyLedger rereads this node's journals, recomputes every hash and compares it with the stored
// one. It starts a background repair of any damage.
func (n *Audit) VerifyLedger(ctx context.Context) (api.LedgerVerification, error) {
	v := api.LedgerVerification{NodeID: n.ID.NodeID, OK: true}
	for _, shard := range n.Store.Shards() {
		if n.Store.Journal(shard) == nil {
			continue
		}
		head, bad, err := n.verifyStable(ctx, shard)
		if err != nil {
			return v, err // v holds the results so far
		}
		if bad != nil {
			v.OK = false
			v.Bad = append(v.Bad, *bad)
			n.RepairJournal(shard, errors.New(bad.Reason))
		}
		v.Heads = append(v.Heads, head)
	}
	return v, nil
}

// verifyAttempts limits how often a verification starts again because the journal was trimmed under it.
const verifyAttempts = 8

func (n *Audit) verifyStable(ctx context.Context, shard uint32) (api.LedgerHead, *api.BadRecord, error) {
	for attempt := 1; ; attempt++ {
		before, _ := n.Store.JournalFloor(shard)
		head, bad, err := n.verifyShard(ctx, shard)
		if after, _ := n.Store.JournalFloor(shard); err == nil && bad == nil || after == before || attempt == verifyAttempts {
			return head, bad, err
		}
	}
}

// rehash recomputes the Merkle tree of a journal and compares it with the stored tree.
type rehash struct {
	log      *merkle.Log // nil if no tree is stored
	kept     proof.Head
	tree     proof.Tree
	root     tlog.Hash // recomputed root at size kept.Size
	hasher   *proof.Hasher
	made     []byte // recomputed hashes not yet compared
	at       int64  // storage index of the first hash that is not yet compared
	mismatch bool   // a stored hash differs
}

// rehashBytes is the size of one batch of compared hashes.
const rehashBytes = 64 << 10

func (x *rehash) add(body []byte) {
	if x.tree.Size >= x.kept.Size {
		x.tree.Append(proof.Leaf(body))
		return
	}
	x.made = x.tree.AppendRecord(x.made, body, x.hasher)
	last := x.tree.Size == x.kept.Size
	if last {
		x.root = x.tree.Root()
	}
	if last || len(x.made) >= rehashBytes {
		x.mismatch = x.mismatch || !x.log.Kept(x.at, x.made)
		x.at, x.made = x.at+int64(len(x.made)/tlog.HashSize), x.made[:0]
	}
}

func (n *Audit) verifyShard(ctx context.Context, shard uint32) (api.LedgerHead, *api.BadRecord, error) {
	st, _ := n.Store.ShardStatus(shard)
	replaying := st.Leader == 0 || st.Applied < max(st.Commit, st.LastIndex)
	want := n.Head(shard)
	from, err := n.FloorHere(shard)
	if err != nil {
		return api.LedgerHead{}, nil, err
	}
	x := rehash{tree: from.tree.Clone(), root: from.tree.Root(), hasher: proof.NewHasher(), at: tlog.StoredHashCount(int64(from.Records))}
	x.log, err = n.MerkleLogs.log(shard, n.journal(shard))
	if err != nil && x.log == nil && !n.MerkleLogs.Off {
		return api.LedgerHead{}, nil, err
	}
	if x.log != nil {
		x.kept = x.log.Head() // take the head before reading the journal
	}
	atWant := from.head.Hash // correct if the journal is empty
	signed, pruned := from.prunedHead(shard)
	atSigned := from.tree.Root()
	bad, err := n.walkShard(ctx, shard, from.position, func(r *ledger.Record, body []byte, at position) bool {
		if x.add(body); r.Seq == signed.Size {
			atSigned = x.tree.Root()
		}
		if r.Seq == want.Seq {
			atWant = at.head.Hash
		}
		return true
	})
	root := x.tree.Root()
	head := api.LedgerHead{Shard: shard, Size: x.tree.Size, Hash: hex.EncodeToString(root[:])}
	switch {
	case err != nil || bad != nil:
	case replaying && x.kept.Size > head.Size && head.Size >= want.Seq && atWant == want.Hash:
		// After a crash, the saved hashes can cover records that the raft log has not rebuilt yet.
		if bad, err = n.firstAltered(ctx, shard, x.log, from, head.Size); bad != nil && bad.Seq > head.Size {
			bad = nil
		}
	case x.kept.Size >= max(from.Records, 1) && x.root != x.kept.Root:
		bad, err = n.firstAltered(ctx, shard, x.log, from, x.kept.Size)
	case want.Seq > 0 && atWant != want.Hash:
		bad = &api.BadRecord{Shard: shard, Seq: head.Size + 1, Reason: fmt.Sprintf("the state machine is at record %d, but the journal ends at %d or has a different hash", want.Seq, head.Size)}
	case pruned && head.Size >= signed.Size && atSigned != signed.Root:
		bad = &api.BadRecord{Shard: shard, Seq: signed.Size, Reason: "the records up to this one do not match the checkpoint behind which earlier ones were pruned"}
	case x.mismatch:
		if start, _ := n.Store.JournalFloor(shard); start != from.offset { // the hashes were pruned meanwhile
			break
		}
		n.Cfg.Logger.Warn("audit hashes are damaged; rebuilding them from the records", "layer", "L7", "shard", shard)
		x.log.Renew()
	}
	return head, bad, err
}

// firstAltered returns the first record, among those numbered up to size, that does not match its leaf hash.
func (n *Audit) firstAltered(ctx context.Context, shard uint32, l *merkle.Log, from floor, size uint64) (bad *api.BadRecord, err error) {
	seq := from.Records
	broken, err := n.walkShard(ctx, shard, from.position, func(r *ledger.Record, body []byte, _ position) bool {
		seq = r.Seq
		var kept []tlog.Hash
		if kept, err = l.ReadHashes([]int64{tlog.StoredHashIndex(0, int64(seq-1))}); err == nil && kept[0] != proof.Leaf(body) {
			bad = &api.BadRecord{Shard: shard, Seq: seq, Reason: "altered: the record does not match its stored hash"}
		}
		return err == nil && bad == nil && seq < size
	})
	if bad == nil && broken == nil && err == nil {
		bad = &api.BadRecord{Shard: shard, Seq: seq + 1, Reason: fmt.Sprintf("missing: %d records were hashed, but the journal has %d", size, seq)}
	}
	if bad == nil {
		bad = broken
	}
	return bad, err
}
