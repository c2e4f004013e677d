package audit

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/internal/problem"
)

// With the disk policy prune, a node deletes its oldest journal files when it needs their space, and the hashes of every
// record that leaves a journal. It first has a majority of the nodes sign a checkpoint that covers those records. The
// checkpoint is stored in the journal's floor, so snapshots and backups carry it.

// hashedRecordBytes is the size of a record's hashes and index entry.
const hashedRecordBytes = 72

// JournalFile is a journal file that can be pruned once all earlier ones are.
type JournalFile struct {
	End       int64 // journal offset
	EndMillis int64 // none of its records is newer
	Bytes     int64 // including the hashes and the index
}

// PrunableFiles lists the files of a local journal, oldest first, except the one that is being written.
func (n *Audit) PrunableFiles(shard uint32) (list []JournalFile, err error) {
	from, err := n.FloorHere(shard)
	if err != nil {
		return nil, err
	}
	offset, records := from.offset, from.Records
	for _, start := range n.Store.JournalFiles(shard) {
		if start <= offset {
			continue
		}
		next, err := n.recordAtOffset(shard, start)
		if next == nil {
			return list, err
		}
		list = append(list, JournalFile{start, next.TimeMillis, start - offset + int64(next.Seq-1-records)*hashedRecordBytes})
		offset, records = start, next.Seq-1
	}
	return list, nil
}

// OldestMillis returns the time of the first record in a local journal, or 0.
func (n *Audit) OldestMillis(shard uint32) int64 {
	start, _ := n.Store.JournalFloor(shard)
	if r, _ := n.recordAtOffset(shard, start); r != nil {
		return r.TimeMillis
	}
	return 0
}

// recordAtOffset decodes the record at an offset of a local journal. It returns nil at the journal's end.
func (n *Audit) recordAtOffset(shard uint32, offset int64) (r *ledger.Record, err error) {
	j := n.Store.Journal(shard)
	if j == nil {
		return nil, nil
	}
	rerr := j.Read(offset, func(_, _ int64, b []byte) bool {
		if b[0] == 1 { // version 1 records end with a chain hash
			b = b[:max(0, len(b)-len(ledger.Head{}.Hash))]
		}
		r, err = ledger.DecodeRecord(b)
		return false
	})
	if rerr != nil {
		return nil, rerr
	}
	return r, err
}

// Prune deletes a local journal up to the end of one of its [Audit.PrunableFiles], whatever the retention of the records.
// If the archive directory is outside the data directory, it archives them first.
func (n *Audit) Prune(ctx context.Context, shard uint32, end int64) (err error) {
	policy := n.recordPolicy()
	policy.pruneTo, policy.archives = end, !Inside(n.Cfg.DataDir, n.Cfg.ArchiveDir)
	for more := true; more; {
		_, more, err = n.removeRecords(ctx, shard, &policy)
	}
	if n.archives.recordResult(shard, err); err != nil || n.MerkleLogs.Off {
		return err
	}
	l, err := n.MerkleLog(shard) // drops the hashes
	if err != nil {
		return err
	}
	return n.indexNew(shard, l.Head().Size)
}

// Inside reports whether path is dir or lies below it.
func Inside(dir, path string) bool {
	dir, err1 := filepath.Abs(dir)
	path, err2 := filepath.Abs(path)
	rel, err3 := filepath.Rel(dir, path)
	return err1 == nil && err2 == nil && err3 == nil && filepath.IsLocal(rel)
}

// markPruned notes in a new floor that the hashes before it are deleted, with a checkpoint that a majority signed.
func (n *Audit) markPruned(ctx context.Context, shard uint32, to *floor) error {
	if to.Pruned, to.Checkpoint = to.Records, ""; n.MerkleLogs.Off {
		return nil
	}
	signed, err := n.Checkpoint(ctx)
	if err != nil {
		return err
	}
	head, err := n.majorityHead(ctx, shard, string(signed))
	if err == nil && head.Size < to.Records {
		err = fmt.Errorf("it covers %d of %d records", head.Size, to.Records)
	}
	if err != nil {
		return problem.NotThereYet.Errorf("shard %d: records are pruned only behind a checkpoint that a majority of the nodes signed: %v", shard, err)
	}
	to.Checkpoint = string(signed)
	return nil
}

// majorityHead returns a shard's head in a checkpoint, if a majority of this cluster's nodes signed it.
func (n *Audit) majorityHead(ctx context.Context, shard uint32, signed string) (proof.Head, error) {
	text, err := n.AuditKeys(ctx)
	if err != nil {
		return proof.Head{}, err
	}
	keys, _ := proof.ReadKeys(text)
	c, err := proof.Open([]byte(signed), keys, 0)
	if err != nil {
		return proof.Head{}, err
	}
	head, ok := c.Head(shard)
	if !ok || c.Cluster != [16]byte(n.ID.ClusterID) {
		return proof.Head{}, fmt.Errorf("the checkpoint has no head of this cluster's shard %d", shard)
	}
	return head, nil
}

// adoptPruned lets a node sign again after it missed the pruning of everything that it had signed. No consistency proof
// from those heads exists any more, so it continues from the checkpoint behind which they were pruned. signed holds the
// sizes of the node's last heads.
func (n *Audit) adoptPruned(ctx context.Context, signed map[uint32]uint64) (adopted bool) {
	for shard, size := range signed {
		f, err := n.floorOf(ctx, shard)
		if err != nil || size >= f.Pruned {
			continue
		}
		head, err := n.majorityHead(ctx, shard, f.Checkpoint)
		if err == nil && head.Size > size && n.MerkleLogs.signer.Adopt(head) == nil {
			n.Cfg.Logger.Warn("the audit records that this node last signed were pruned; continuing from the checkpoint that a majority signed",
				"layer", "L7", "shard", shard, "signed", size, "checkpoint", head.Size)
			adopted = true
		}
	}
	return adopted
}

// prunedHead returns the shard's head in the floor's checkpoint. ok is false if there is none that the remaining
// records can reproduce.
func (f *floor) prunedHead(shard uint32) (head proof.Head, ok bool) {
	text, _, _ := strings.Cut(f.Checkpoint, "\n\n")
	c, err := proof.ParseCheckpoint(text + "\n")
	if err != nil {
		return head, false
	}
	head, ok = c.Head(shard)
	return head, ok && head.Size >= f.Records
}
