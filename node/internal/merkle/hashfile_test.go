package merkle

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger/proof"
)

// prune is like trim, and marks the hashes as pruned.
func (j *memJournal) prune(n int) {
	j.trim(n)
	f, _, _, _ := ReadFloor(3, j.note)
	f.Pruned = f.Records
	j.note = f.Note()
}

// proveRemaining checks an inclusion proof for every remaining record and a consistency proof from every remaining size.
func proveRemaining(t *testing.T, l *Log, j *memJournal) {
	t.Helper()
	advance(t, l)
	n, root := j.Size(), j.root(len(j.records))
	for i := j.floor; i < n; i++ {
		p, err := tlog.ProveRecord(n, i, l)
		if err == nil {
			err = tlog.CheckRecord(p, n, root, i, proof.Leaf(j.records[i]))
		}
		if _, herr := l.HeadAt(uint64(i)); err != nil || herr != nil {
			t.Fatalf("record %d of %d after pruning %d: %v, %v", i+1, n, j.floor, err, herr)
		}
	}
}

// The hash file stays near the size of the remaining records, which can all be proved, also after reopening, after
// damage, and on a node that never had the earlier ones.
func TestPrunedHashes(t *testing.T) {
	j, dir := &memJournal{}, t.TempDir()
	path := dir + "/0003.hashes"
	l := open(t, dir, j)
	for round := range 20 {
		j.grow(61)
		advance(t, l)
		if err := l.Save(); err != nil {
			t.Fatal(err)
		}
		j.prune(len(j.records) - 50)
		proveRemaining(t, l, j)
		if st, err := os.Stat(path); err != nil || st.Size() > 100*2*hashSize {
			t.Fatalf("round %d: %d bytes, %v", round, st.Size(), err)
		}
		if l = open(t, dir, j); l.RebuildReason() != "" {
			t.Fatal(l.RebuildReason())
		}
	}
	if _, err := l.HeadAt(75); !errors.Is(err, ErrGap) {
		t.Errorf("a pruned size: %v", err)
	}
	proveRemaining(t, open(t, t.TempDir(), j), j)
	for _, at := range []int64{0, hashSize - 2, hashSize} { // the magic, the count and the first peak
		if err := zero(path, at, 2); err != nil {
			t.Fatal(err)
		}
		proveRemaining(t, open(t, dir, j), j)
	}
}
