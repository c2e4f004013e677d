package task

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// chainOf builds a journal of n records for a shard.
func chainOf(t *testing.T, shardID uint32, n int) ([][]byte, shard.Head) {
	s, j := newTestTasks(t, shardID, ledgertest.NewMemCold())
	for i := range n {
		sp := testSpec()
		sp.Key = fmt.Sprint(i)
		s.Apply(shard.At{Index: uint64(i + 1), TimeMillis: int64(i)}, submitOf(shard.NewTaskID(shardID, int64(i), uint64(i)), sp).Append(nil), nil)
	}
	if len(j.Records) != n {
		t.Fatalf("%d records", len(j.Records))
	}
	return j.Records, s.Head()
}

// firstBad verifies a journal against its head and returns the first invalid record.
func firstBad(records [][]byte, head shard.Head) (uint64, error) {
	h := shard.NewChain(1)
	for _, b := range records {
		next, _, _, err := shard.VerifyChain(1, h, b)
		if err != nil {
			return err.(*shard.ChainError).Seq, err
		}
		h = next
	}
	if err := h.Reaches(1, head); err != nil {
		return err.(*shard.ChainError).Seq, err
	}
	return 0, nil
}

// TestChainReportsFirstBadRecord checks that verification identifies the first altered record for each
// kind of tampering.
func TestChainReportsFirstBadRecord(t *testing.T) {
	const n = 9
	records, head := chainOf(t, 1, n)
	if seq, err := firstBad(records, head); err != nil {
		t.Fatalf("record %d of an unmodified journal: %v", seq, err)
	}
	want := func(what string, seq int, j [][]byte) {
		t.Helper()
		got, err := firstBad(j, head)
		var ce *shard.ChainError
		if got != uint64(seq) || !errors.As(err, &ce) || !strings.Contains(err.Error(), fmt.Sprintf("shard 1 record %d", seq)) {
			t.Errorf("%s: record %d was reported, want %d: %v", what, got, seq, err)
		}
	}
	for i := range records {
		for at := range records[i] {
			for _, bit := range []byte{1, 0x80} {
				j := slices.Clone(records)
				j[i] = bytes.Clone(j[i])
				j[i][at] ^= bit
				want(fmt.Sprintf("byte %d of record %d altered", at, i+1), i+1, j)
			}
		}
		want("record missing", i+1, slices.Delete(slices.Clone(records), i, i+1))
		want("cut behind", i+1, records[:i])
		repeated := slices.Insert(slices.Clone(records), i, records[i])
		want("record repeated", min(i+2, n+1), repeated)
		for cut := range records[i] {
			j := slices.Clone(records)
			j[i] = j[i][:cut]
			want(fmt.Sprintf("record cut to %d bytes", cut), i+1, j)
		}
		if i > 0 {
			j := slices.Clone(records)
			j[i-1], j[i] = j[i], j[i-1]
			want("records swapped", i, j)
		}
	}
}

// TestChainRejectsForeignRecords checks that verification detects records from another shard, and another journal
// with the same prefix.
func TestChainRejectsForeignRecords(t *testing.T) {
	records, head := chainOf(t, 1, 3)
	other, _ := chainOf(t, 2, 3)
	if seq, err := firstBad([][]byte{records[0], other[1], records[2]}, head); seq != 2 || !strings.Contains(err.Error(), "foreign") {
		t.Errorf("record %d: %v", seq, err)
	}
	_, longer := chainOf(t, 1, 4)
	if seq, err := firstBad(records, longer); seq != 4 || !strings.Contains(err.Error(), "missing") {
		t.Errorf("record %d: %v", seq, err)
	}
	if seq, err := firstBad(records, shard.Head{Seq: 2}); seq != 3 || !strings.Contains(err.Error(), "past the expected head") {
		t.Errorf("record %d: %v", seq, err)
	}
	if seq, err := firstBad(records, shard.Head{Seq: 3, Hash: [32]byte{1}}); seq != 3 || !strings.Contains(err.Error(), "hash does not match") {
		t.Errorf("record %d: %v", seq, err)
	}
	// A rewrite with consistent hashes is detectable only with a head stored elsewhere.
	var forged [][]byte
	j := journal.New(1, func(b []byte) { forged = append(forged, bytes.Clone(b)) })
	for range 3 {
		j.Write(&shard.Record{Verb: shard.VerbSubmit})
	}
	if seq, err := firstBad(forged, head); seq != 3 || err == nil {
		t.Errorf("a forged journal: record %d: %v", seq, err)
	}
}
