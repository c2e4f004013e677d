package raftstore

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// TestDescendingRowsAreWrittenOnce checks that large rows whose keys descend with time go directly to the
// lowest level, even in checkpoints that also delete old ones, and that deleted ones can be reclaimed.
func TestDescendingRowsAreWrittenOnce(t *testing.T) {
	const rounds, perRound, size = 8, 8, 64 << 10
	s := newCluster(t, 1, 1, nil).leader(0).store.Load()
	const shard = 7
	d := s.state.(*stateDB)
	key := func(at uint64) []byte { return binary.BigEndian.AppendUint64([]byte{DescendingKind}, ^at) }
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
	for round := range uint64(rounds) {
		ch := Changes{Puts: []KV{{fmt.Append([]byte{'o'}, round), []byte{1}}}}
		for i := range uint64(perRound) {
			if round < rounds-1 { // the last checkpoint is too small for a table per kind
				ch.Puts = append(ch.Puts, KV{key(round*perRound + i), value})
			}
			if round >= rounds/2 {
				ch.Deletes = append(ch.Deletes, key((round-rounds/2)*perRound+i))
			}
		}
		c := checkpoint{index: round + 1, term: 1, conf: &pb.ConfState{}}
		if err := d.write(fmt.Sprint("x", round), []*stateWrite{{shard: shard, changes: ch, c: c}}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if got := d.db.Metrics().Levels[6].TableBytesIngested; got < (rounds-1)*perRound*size {
		t.Errorf("%d B went to the lowest level, want %d", got, (rounds-1)*perRound*size)
	}
	if err := d.compactRanges(t.Context(), shard, []KeyRange{{key(rounds/2*perRound - 1), key(0)}}); err != nil {
		t.Fatal(err)
	}
	if total := d.db.Metrics().Total(); total.TablesSize > ((rounds/2-1)*perRound+1)*size || total.TableBytesCompacted > size {
		t.Errorf("%d B are left, and %d B were rewritten", total.TablesSize, total.TableBytesCompacted)
	}
}

func TestLogRetainBytes(t *testing.T) {
	const size, kept = 10_000, 4
	w := newCluster(t, 1, 1, func(c *Config) { c.LogRetainEntries, c.LogRetainMax, c.LogRetainBytes = 512, 4096, kept*size+size/2 })
	var last uint64
	for range 4 * kept {
		last = w.must(0, "k="+strings.Repeat("x", size)).Index
	}
	eventually(t, "the log to be truncated", func() bool { return w.leader(0).store.Load().Status()[0].FirstIndex == last-kept+1 })
}
