package raftstore

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// stateFiles opens a new store and returns its state database.
func stateFiles(t *testing.T) *stateDB {
	w := newCluster(t, 1, 1, nil)
	for _, n := range w.nodes {
		return n.store.Load().state.(*stateDB)
	}
	return nil
}

// TestTimeOrderedRowsAreNotCompacted checks that rows with increasing keys go directly to the lowest
// level and are not compacted. The same checkpoints also contain unordered rows of another kind, a
// few late rows, and deletions.
func TestTimeOrderedRowsAreNotCompacted(t *testing.T) {
	const shard, rounds, perRound, lateOnes = 7, 8, 2000, 20
	d := stateFiles(t)
	rng := rand.New(rand.NewPCG(1, 2))
	want := map[string]byte{}
	timed := func(at uint64) []byte { return binary.BigEndian.AppendUint64([]byte{'e'}, at) }
	for round := range uint64(rounds) {
		var ch Changes
		put := func(key []byte) {
			value := make([]byte, 200)
			value[0] = byte(round + 1)
			want[string(key)] = value[0]
			ch.Puts = append(ch.Puts, KV{key, value})
		}
		for i := range uint64(perRound) {
			put(timed(10 * (round*perRound + i)))
			put(binary.BigEndian.AppendUint64([]byte{'k'}, rng.Uint64()))
			if round > 0 && i < lateOnes {
				put(timed(10*(round*perRound-i) - 5))
			}
			if round > 2 && i < lateOnes {
				ch.Deletes = append(ch.Deletes, timed(10*(round-3)*perRound+10*i))
				delete(want, string(ch.Deletes[len(ch.Deletes)-1]))
			}
		}
		c := checkpoint{index: round + 1, term: 1, conf: &pb.ConfState{}}
		if err := d.write(fmt.Sprint("x", round), []*stateWrite{{shard: shard, changes: ch, c: c}}, nil); err != nil {
			t.Fatal(err)
		}
	}
	lowest := d.db.Metrics().Levels[6]
	// Expect at least 7/8 of each checkpoint after the first two. The other rows are unordered or
	// overlap late rows.
	if least := uint64(rounds-2) * perRound * 200 * (lateShare - 1) / lateShare; lowest.TableBytesIngested < least {
		t.Errorf("%d B went to the lowest level, want at least %d", lowest.TableBytesIngested, least)
	}
	got := 0
	var keys, back []string
	err := stateReader{d, shard}.Scan(nil, nil, func(key, value []byte) bool {
		got++
		keys = append(keys, string(key))
		if want[string(key)] != value[0] {
			t.Fatalf("%x: value from round %d, want %d", key, value[0], want[string(key)])
		}
		return true
	})
	if err != nil || got != len(want) {
		t.Fatalf("%d rows, want %d; %v", got, len(want), err)
	}
	err = stateReader{d, shard}.ScanBack([]byte(keys[3]), []byte(keys[got-3]), func(key, value []byte) bool {
		back = append(back, string(key))
		return len(back) < got-9
	})
	if slices.Reverse(back); err != nil || !slices.Equal(back, keys[6:got-3]) {
		t.Fatalf("the reverse scan returned %d rows, want %d; %v", len(back), got-9, err)
	}
	if c, ok, err := d.checkpoint(shard); err != nil || !ok || c.index != rounds {
		t.Fatalf("%+v %v %v", c, ok, err)
	}
}

// TestTableBoundaries checks where table boundaries are placed.
func TestTableBoundaries(t *testing.T) {
	m := tops{}
	for _, c := range []struct {
		from, n, size int
		want          string
	}{
		{0, 1000, 10, "[]"}, // too little data
		{0, 800, 1000, "[0]"},
		{800, 800, 1000, "[0 0 700]"},
		{1580, 820, 1000, "[0 20 720]"},
		{100, 800, 1000, "[0]"}, // all rows are late and may start a new sequence
		{900, 800, 1000, "[0 0 700]"},
	} {
		key := func(i int) []byte { return binary.BigEndian.AppendUint32([]byte{'b'}, uint32(c.from+i)) }
		if got := fmt.Sprint(m.starts(topOf{1, 'b'}, c.n, c.n*c.size, key)); got != c.want {
			t.Errorf("%d rows: %s, want %s", c.n, got, c.want)
		}
	}
}

// TestUnorderedRowsAreNotCompactedEarly checks that unordered rows and deletions trigger no early
// compaction. A table full of deletions would be compacted with every table it overlaps.
func TestUnorderedRowsAreNotCompactedEarly(t *testing.T) {
	const rounds, perRound, deletions = stateTables - 2, 2000, 400
	d := stateFiles(t)
	rng := rand.New(rand.NewPCG(1, 2))
	for round := range uint64(rounds) {
		var ch Changes
		for range perRound {
			ch.Puts = append(ch.Puts, KV{binary.BigEndian.AppendUint64([]byte{'n'}, rng.Uint64()), make([]byte, 200)})
		}
		for i := range uint64(deletions) {
			ch.Puts = append(ch.Puts, KV{binary.BigEndian.AppendUint64([]byte{'o'}, round*deletions+i), []byte("open")})
			if round > 0 {
				ch.Deletes = append(ch.Deletes, binary.BigEndian.AppendUint64([]byte{'o'}, (round-1)*deletions+i))
			}
		}
		c := checkpoint{index: round + 1, term: 1, conf: &pb.ConfState{}}
		if err := d.write(fmt.Sprint("x", round), []*stateWrite{{shard: 7, changes: ch, c: c}}, nil); err != nil {
			t.Fatal(err)
		}
	}
	written := uint64(0)
	for _, level := range d.db.Metrics().Levels {
		written += level.TableBytesCompacted
	}
	if written > perRound*200 {
		t.Errorf("%d B were merged", written)
	}
}
