package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
)

// TestRepairJournal checks that repairing a corrupt record restores it, leaves its neighbors intact,
// and returns the corrupt bytes.
func TestRepairJournal(t *testing.T) {
	fs := vfs.NewMem()
	if err := fs.MkdirAll("j", 0o755); err != nil {
		t.Fatal(err)
	}
	j, err := openJournal(fs, "j", 1, checkpoint{index: 1, term: 1}, 1<<10, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		j.Append(fmt.Appendf(nil, "record %d", i))
	}
	type place struct{ at, next int64 }
	var places []place
	var records [][]byte
	read := func() error {
		places, records = places[:0], records[:0]
		return j.Read(0, func(at, next int64, b []byte) bool {
			places, records = append(places, place{at, next}), append(records, bytes.Clone(b))
			return true
		})
	}
	if err := read(); err != nil || len(records) != 100 {
		t.Fatal(len(records), err)
	}
	all := append([]place(nil), places...)
	for i, p := range all {
		for _, byteAt := range []int64{0, 5, journalFrameBytes, p.next - p.at - 1} { // length, checksum, first, last
			s, _, err := j.acquireAt(p.at)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := s.file.WriteAt([]byte{0xee}, p.at-s.start+byteAt); err != nil {
				t.Fatal(err)
			}
			if err := j.release([]*segment{s}); err != nil {
				t.Fatal(err)
			}
			if err := read(); !errors.Is(err, ErrCorrupt) || len(records) != i {
				t.Fatalf("record %d, byte %d: %d read, %v", i, byteAt, len(records), err)
			}
			was, err := j.repair(p.at, fmt.Appendf(nil, "record %d", i))
			if err != nil || was[byteAt] != 0xee || int64(len(was)) != p.next-p.at {
				t.Fatalf("record %d: %q, %v", i, was, err)
			}
			if err := read(); err != nil || len(records) != 100 || string(records[i]) != fmt.Sprint("record ", i) {
				t.Fatalf("record %d, byte %d, after the repair: %d read, %v", i, byteAt, len(records), err)
			}
		}
	}
	last := all[len(all)-1]
	for at, record := range map[int64][]byte{last.at: []byte("longer than it was"), last.next + 1: []byte("x"), last.next: []byte("x"), -1: []byte("x"), 0: nil} {
		if _, err := j.repair(at, record); err == nil {
			t.Errorf("%q is written at %d", record, at)
		}
	}
	if err := errors.Join(read(), j.close()); err != nil || len(records) != 100 {
		t.Error(len(records), err)
	}
}

// writtenJournal returns a journal of 300 records in several files.
func writtenJournal(t *testing.T) (*vfs.MemFS, checkpoint) {
	t.Helper()
	fs := vfs.NewMem()
	if err := fs.MkdirAll("j", 0o755); err != nil {
		t.Fatal(err)
	}
	j, err := openJournal(fs, "j", 1, checkpoint{index: 1, term: 1}, 1<<10, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	for i := range 300 {
		j.Append(fmt.Appendf(nil, "record %d", i))
	}
	size, sum := j.end()
	if err := errors.Join(j.sync(), j.close()); err != nil {
		t.Fatal(err)
	}
	return fs, checkpoint{index: 9, term: 1, journalBytes: size, journalSum: sum}
}

// TestJournalPatched checks that a journal with truncated or missing files opens if peers have a
// copy, and lacks only the affected records.
func TestJournalPatched(t *testing.T) {
	voters := &pb.ConfState{Voters: []uint64{1, 2, 3}}
	fs, _ := writtenJournal(t)
	files, err := listSegments(fs, "j", 1)
	if err != nil || len(files) < 4 {
		t.Fatal(len(files), err)
	}
	for i, f := range files {
		for name, damage := range map[string]func(*vfs.MemFS) error{
			"gone": func(fs *vfs.MemFS) error { return fs.Remove(f.path) },
			"empty": func(fs *vfs.MemFS) error {
				x, err := fs.Create(f.path, vfs.WriteCategoryUnspecified)
				return errors.Join(err, x.Close())
			},
		} {
			fs, c := writtenJournal(t)
			if err := damage(fs); err != nil {
				t.Fatal(err)
			}
			if _, err := openJournal(fs, "j", 1, c, 1<<10, func(error) {}); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("file %d is %s, and no peer has a copy: %v", i, name, err)
			}
			c.conf = voters
			j, err := openJournal(fs, "j", 1, c, 1<<10, func(err error) { t.Error(err) })
			if err != nil || !j.patched {
				t.Fatalf("file %d is %s: %v", i, name, err)
			}
			at, n := int64(0), 0
			for holes := 0; n < 300; {
				err := j.Read(at, func(_, next int64, b []byte) bool {
					at = next
					if string(b) != fmt.Sprint("record ", n) {
						t.Fatalf("record %d is %q", n, b)
					}
					n++
					return true
				})
				if err != nil {
					if holes++; !errors.Is(err, ErrCorrupt) || holes > 100 {
						t.Fatalf("file %d is %s, record %d: %v", i, name, n, err)
					}
					if _, err := j.repair(at, fmt.Appendf(nil, "record %d", n)); err != nil {
						t.Fatal(err)
					}
				}
			}
			if at != c.journalBytes {
				t.Errorf("file %d is %s: %d of %d bytes", i, name, at, c.journalBytes)
			}
			if err := j.close(); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestDamagedJournalInASnapshotIsNoFork(t *testing.T) {
	inVirtualTime(t, testDamagedJournalInASnapshotIsNoFork)
}

func testDamagedJournalInASnapshotIsNoFork(t *testing.T) {
	var reports atomic.Int32
	w := newCluster(t, 3, 1, func(c *Config) { c.OnJournalDamage = func(uint32, error) { reports.Add(1) } })
	w.must(0, "key=value")
	w.converge(1)
	leader := w.leader(0)
	sender := leader.store.Load()
	if err := sender.Backup(t.Context(), 0, io.Discard); err != nil || reports.Load() != 0 {
		t.Fatalf("an intact journal: %v and %d reports, want none", err, reports.Load())
	}
	if _, err := sender.MendJournal(0, 0, []byte("x")); err != nil {
		t.Fatal(err)
	}
	var stream bytes.Buffer
	if err := sender.shard(0).writeSnapshot(&stream, sender.Status()[0].Term, journalBase{}); err != nil || reports.Load() != 1 {
		t.Fatalf("a damaged journal: %v and %d reports, want one report", err, reports.Load())
	}
	if err := w.nodes[leader.id%3+1].store.Load().Receive(leader.id, &stream); !errors.Is(err, ErrCorrupt) {
		t.Errorf("the receiver returned %v, want ErrCorrupt", err)
	}
}
