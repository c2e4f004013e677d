package proof

import (
	"bufio"
	"fmt"
	"io"
	"iter"

	"golang.org/x/mod/sumdb/tlog"
)

// VerifyExtension is like [VerifyFleet], and also proves that the log starts with the records that an older
// checkpoint signs.
func VerifyExtension(r io.Reader, c, older *Checkpoint, fleet string) (Report, error) {
	v := verifier{in: bufio.NewReaderSize(r, 64<<10), c: c, fleet: fleet}
	if c.Cluster != older.Cluster {
		return v.report, &Fault{Kind: Foreign, Line: 1, Reason: fmt.Sprintf("the older checkpoint is from cluster %x, not %x", older.Cluster, c.Cluster)}
	}
	for _, old := range older.Shards {
		if now, _ := c.Head(old.Shard); now.Size < old.Size {
			return v.report, &Fault{Truncated, 1, old.Shard, now.Size + 1, fmt.Sprintf("the log ends before this record, but the older checkpoint signs %d", old.Size)}
		}
	}
	v.visit = func(s *Section) error {
		switch old, _ := older.Head(s.Shard); {
		case old.Size == 0:
		case old.Size < s.First-1:
			return fmt.Errorf("shard %d: the older checkpoint ends at record %d, which is archived; omit the export to compare the checkpoint with the cluster", s.Shard, old.Size)
		case old.Size == v.lines.Tree.Size && old.Root != v.lines.Tree.Root():
			return v.fault(Altered, 0, "records 1 to %d of shard %d are not those that the older checkpoint signs", old.Size, s.Shard)
		}
		return nil
	}
	err := v.run()
	return v.report, err
}

// FirstDifference returns the first record that two exports both have, but with different contents. The
// number is 0 if there is none. Each export is read up to its first fault.
func FirstDifference(a, b io.Reader, ofA, ofB *Checkpoint, fleet string) (shard uint32, seq uint64) {
	next, stop := iter.Pull2(leaves(b, ofB, fleet))
	defer stop()
	other, otherLeaf, more := next()
	for at, leaf := range leaves(a, ofA, fleet) {
		for more && (other.Shard < at.Shard || other.Shard == at.Shard && other.Size < at.Size) {
			other, otherLeaf, more = next()
		}
		if other == at && otherLeaf != leaf {
			return at.Shard, at.Size
		}
	}
	return 0, 0
}

// leaves yields the position and the leaf hash of each record of an export.
func leaves(r io.Reader, c *Checkpoint, fleet string) iter.Seq2[Head, tlog.Hash] {
	return func(yield func(Head, tlog.Hash) bool) {
		v := verifier{in: bufio.NewReaderSize(r, 64<<10), c: c, fleet: fleet}
		v.visit = func(s *Section) error {
			if seq := v.lines.Tree.Size; seq >= s.First && !yield(Head{Shard: s.Shard, Size: seq}, v.leaf) {
				return io.EOF
			}
			return nil
		}
		_ = v.run() // a fault ends the sequence
	}
}
