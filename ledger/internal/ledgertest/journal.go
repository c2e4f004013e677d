package ledgertest

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// MemJournal collects journal records.
type MemJournal struct{ Records [][]byte }

func (j *MemJournal) Append(b []byte) { j.Records = append(j.Records, bytes.Clone(b)) }

// CheckChain verifies a whole journal against a head.
func CheckChain(t testing.TB, shardID uint32, records [][]byte, head shard.Head) []*shard.Record {
	t.Helper()
	h := shard.NewChain(shardID)
	var out []*shard.Record
	for _, b := range records {
		next, r, body, err := shard.VerifyChain(shardID, h, b)
		if err != nil {
			t.Fatal(err)
		}
		if again := AppendAs(body[0], r); !bytes.Equal(again, body) {
			t.Fatalf("record %d does not encode to its own bytes", r.Seq)
		}
		h = next
		out = append(out, r)
	}
	if err := h.Reaches(shardID, head); err != nil {
		t.Fatal(err)
	}
	return out
}

// AppendAs encodes a record in the given version.
func AppendAs(version byte, r *shard.Record) []byte {
	if version == wire.RecordVersion1 {
		return r.AppendV1(nil)
	}
	return r.Append(nil)
}

// Panics returns fn's panic value.
func Panics(fn func()) (what string) {
	defer func() {
		if r := recover(); r != nil {
			what = fmt.Sprint(r)
		}
	}()
	fn()
	return ""
}
