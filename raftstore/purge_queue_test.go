package raftstore

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
)

func TestPurgeJobCoversEveryRange(t *testing.T) {
	random := testseed.Rand(1, 2)
	key := func(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }
	var job purgeJob
	var asked []KeyRange
	for round := range 8 {
		more := purgeJob{upTo: map[uint32]uint64{uint32(round % 3): uint64(round)}, since: time.Now()}
		for range 300 {
			first := random.Uint32N(1 << 20)
			more.ranges = append(more.ranges, KeyRange{key(first), key(first + random.Uint32N(100))})
		}
		asked = append(asked, more.ranges...)
		job.add(more)
	}
	stored, err := decodePurgeJob(job.encode())
	if err != nil || len(job.ranges) > maxPurgeRanges || !reflect.DeepEqual(stored.ranges, job.ranges) || !reflect.DeepEqual(stored.upTo, map[uint32]uint64{0: 6, 1: 7, 2: 5}) {
		t.Fatalf("%d ranges were stored as %d, up to %v: %v", len(job.ranges), len(stored.ranges), stored.upTo, err)
	}
	for _, r := range asked {
		if !slices.ContainsFunc(stored.ranges, func(c KeyRange) bool {
			return bytes.Compare(c.First, r.First) <= 0 && bytes.Compare(r.Last, c.Last) <= 0
		}) {
			t.Fatalf("%x is not covered", r)
		}
	}
}

func FuzzPurgeJob(f *testing.F) {
	f.Add((&purgeJob{upTo: map[uint32]uint64{1: 7}, ranges: []KeyRange{{[]byte("a"), []byte("b")}}}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if job, err := decodePurgeJob(b); err == nil {
			if again, err := decodePurgeJob(job.encode()); err != nil || !reflect.DeepEqual(again.ranges, job.ranges) {
				t.Errorf("%x does not survive encoding: %v", b, err)
			}
		}
	})
}
