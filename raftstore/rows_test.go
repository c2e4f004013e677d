package raftstore

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// randomRows returns rows with key lengths around 16 bytes and long runs of equal bytes.
func randomRows(r *rand.Rand, n int) []KV {
	rows := make([]KV, n)
	for i := range rows {
		k := make([]byte, r.IntN(20))
		for j := range k {
			k[j] = byte(r.IntN(1 + r.IntN(256)))
		}
		rows[i] = KV{k, []byte{byte(i)}}
	}
	return rows
}

// TestRowSet checks that all rows, small and large, are returned by kind and key, and that
// deletions are preserved.
func TestRowSet(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{0, 1, 2, 100, 5000, 40_000} {
		type row struct {
			key, value []byte
			deleted    bool
		}
		var want []row
		set := newRowSet()
		seen := map[string]bool{}
		for _, kv := range randomRows(r, n) {
			if seen[string(kv.Key)] {
				continue
			}
			seen[string(kv.Key)] = true
			kv.Value = bytes.Repeat(kv.Value, r.IntN(2*smallRow))
			deleted := r.IntN(10) == 0
			if deleted {
				kv.Value = nil
				set.add(nil, [][]byte{kv.Key})
			} else {
				set.add([]KV{kv}, nil)
			}
			want = append(want, row{kv.Key, kv.Value, deleted})
		}
		slices.SortFunc(want, func(a, b row) int { return bytes.Compare(a.key, b.key) })
		if set.count != len(want) {
			t.Fatalf("%d rows, want %d", set.count, len(want))
		}
		for kind := range set.kinds {
			for _, ref := range set.sorted(kind) {
				key, value := set.row(ref.rowAt)
				if w := want[0]; !bytes.Equal(key, w.key) || !bytes.Equal(value, w.value) || ref.deleted != w.deleted {
					t.Fatalf("of %d rows %x = %x (%v), want %x = %x (%v)", n, key, value, ref.deleted, w.key, w.value, w.deleted)
				}
				want = want[1:]
			}
		}
		if len(want) > 0 {
			t.Fatalf("of %d rows %d are missing", n, len(want))
		}
		set.free()
	}
}

// TestRowPutAndDeleted checks that a checkpoint fails if the state machine both puts and deletes a key.
func TestRowPutAndDeleted(t *testing.T) {
	d := stateFiles(t)
	w := &stateWrite{shard: 9, c: checkpoint{index: 1, term: 1, conf: &pb.ConfState{}}}
	w.changes = Changes{Puts: []KV{{[]byte("a"), []byte("b")}, {[]byte("c"), nil}}, Deletes: [][]byte{[]byte("a")}}
	if err := d.write("twice", []*stateWrite{w}, nil); err == nil {
		t.Error("the checkpoint was written")
	}
}

func BenchmarkRowSet(b *testing.B) {
	l := ledgerRows{rng: rand.New(rand.NewPCG(1, 2)), clock: 1_700_000_000_000}
	var parts [][]KV
	for more, next := true, l.more(1<<15); more; {
		var puts []KV
		puts, _, more = next()
		parts = append(parts, puts)
	}
	for b.Loop() {
		set := newRowSet()
		for _, puts := range parts {
			set.add(puts, nil)
		}
		for kind := range set.kinds {
			set.sorted(kind)
		}
		set.free()
	}
}
