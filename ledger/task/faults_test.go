package task

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// checkpointed returns a shard whose checkpoint holds one task of each kind.
func checkpointed(t *testing.T) (*Tasks, *ledgertest.MemCold, []byte, []shard.TaskID) {
	cold := ledgertest.NewMemCold()
	s, _ := newTestTasks(t, 1, cold)
	var ids []shard.TaskID
	for i := range 3 {
		id := shard.NewTaskID(1, int64(i+1), 9)
		sp := testSpec()
		sp.Key = fmt.Sprint("key", i)
		s.Apply(shard.At{Index: 1, TimeMillis: 5}, submitOf(id, sp).Append(nil), nil)
		ids = append(ids, id)
	}
	s.Apply(shard.At{Index: 2, TimeMillis: 6}, (&Complete{ID: ids[0], Agent: "w", Epoch: 1, Result: []byte("{}")}).Append(nil), nil)
	puts, deletes, meta := s.Freeze()
	cold.Write(puts, deletes)
	s.Thaw()
	return s, cold, meta, ids
}

// TestRestoreDetectsCorruption checks that Restore or the reader reports any malformed checkpoint byte,
// and never panics or silently drops a task.
func TestRestoreDetectsCorruption(t *testing.T) {
	s, cold, meta, ids := checkpointed(t)
	if err := s.Restore(meta); err != nil {
		t.Fatal(err)
	}
	want := s.Digest()
	for i := range meta {
		if err := s.Restore(meta[:i]); err == nil {
			t.Errorf("metadata truncated to %d bytes was accepted", i)
		}
	}
	if err := s.Restore(append(bytes.Clone(meta), 0)); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("metadata with a trailing byte: %v", err)
	}
	other := NewTasks(2, cold, func([]byte) {})
	if err := other.Restore(meta); err == nil || !strings.Contains(err.Error(), "shard 1") {
		t.Errorf("another shard's checkpoint: %v", err)
	}
	for key, value := range cold.Rows {
		if key[0] != prefixOpen {
			continue
		}
		for i := range value {
			cold.Rows[key] = value[:i]
			if err := s.Restore(meta); !errors.Is(err, wire.ErrMalformed) {
				t.Errorf("row truncated to %d bytes: %v", i, err)
			}
		}
		cold.Rows[key] = append([]byte{9}, value[1:]...)
		if err := s.Restore(meta); err == nil || !strings.Contains(err.Error(), "version 9") {
			t.Errorf("row of version 9: %v", err)
		}
		cold.Rows[key] = value
	}
	lost := string(appendRowKey(nil, prefixOpen, (*[16]byte)(&ids[1])))
	row := cold.Rows[lost]
	cold.Write(nil, [][]byte{[]byte(lost)})
	if err := s.Restore(meta); err == nil || !strings.Contains(err.Error(), "1 tasks are ready, but the metadata counts 2") {
		t.Errorf("a row is missing: %v", err)
	}
	cold.Write([]shard.KV{{[]byte(lost), row}, {[]byte("o"), nil}}, nil)
	if err := s.Restore(meta); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("truncated key of a task row: %v", err)
	}
	cold.Write([]shard.KV{{[]byte("kx"), nil}}, [][]byte{[]byte("o")})
	if err := s.Restore(meta); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("truncated key of a legacy idempotency row: %v", err)
	}
	cold.Write([]shard.KV{{[]byte("nx"), nil}}, [][]byte{[]byte("kx")})
	if err := s.Restore(meta); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("truncated key of an idempotency row with an era: %v", err)
	}
	cold.Write(nil, [][]byte{[]byte("nx")})
	cold.Fail = ledgertest.ErrDisk
	if err := s.Restore(meta); !errors.Is(err, ledgertest.ErrDisk) {
		t.Errorf("disk failure: %v", err)
	}
	cold.Fail = nil
	if err := s.Restore(meta); err != nil || s.Digest() != want {
		t.Errorf("mended: %v", err)
	}
}

// TestCorruptRowsAreDetected checks that corrupt rows make readers return an error and make Apply stop the
// replica.
func TestCorruptRowsAreDetected(t *testing.T) {
	s, cold, _, ids := checkpointed(t)
	ended := string(endedKey(ids[0]))
	row := cold.Rows[ended]
	late := (&Complete{ID: ids[0], Agent: "w", Epoch: 1}).Append(nil)
	sp := testSpec()
	sp.Key = "key0"
	again := submitOf(shard.NewTaskID(1, 99, 1), sp).Append(nil)
	for name, harm := range map[string]func(){
		"disk": func() { cold.Fail = ledgertest.ErrDisk },
		"row":  func() { cold.Rows[ended] = row[:10] },
		"a key": func() {
			cold.Rows[string(appendKeyKey(nil, 1, new(wire.KeyHash([]byte("default"), []byte("key0")))))] = []byte("short")
		},
		"no row":   func() { delete(cold.Rows, ended) },
		"bad spec": func() { cold.Rows[ended] = append(bytes.Clone(row[:len(row)-1]), 1) },
	} {
		keep := map[string][]byte{}
		for k, v := range cold.Rows {
			keep[k] = v
		}
		harm()
		_, ok, err := s.Task(ids[0])
		_, lerr := s.List(Query{})
		switch name {
		case "no row":
			if ok || err != nil {
				t.Errorf("%s: %v %v", name, ok, err)
			}
		case "a key":
			if !ok || err != nil {
				t.Errorf("%s: %v %v", name, ok, err)
			}
		default:
			if err == nil || lerr == nil {
				t.Errorf("%s: Task says %v, List %v", name, err, lerr)
			}
			if what := ledgertest.Panics(func() { s.Apply(shard.At{}, late, nil) }); !strings.HasPrefix(what, "ledger: shard 1") {
				t.Errorf("%s: Apply panics with %q", name, what)
			}
		}
		if what := ledgertest.Panics(func() { s.Apply(shard.At{}, again, nil) }); !strings.HasPrefix(what, "ledger: shard 1") {
			t.Errorf("%s: Apply of a known key panics with %q", name, what)
		}
		cold.Rows, cold.Fail = keep, nil
	}
}

// TestReadersAreConcurrent runs all read methods concurrently with each other, and with Apply under
// the caller's lock. It relies on the race detector.
func TestReadersAreConcurrent(t *testing.T) {
	s, _, _, ids := checkpointed(t)
	var mu sync.RWMutex
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 200 {
				mu.RLock()
				for _, id := range ids {
					if _, ok, err := s.Task(id); !ok || err != nil {
						t.Error(ok, err)
					}
				}
				if l, err := s.List(Query{Agent: "w", Session: ""}); len(l) < 1 || err != nil {
					t.Error(len(l), err)
				}
				s.Live(func(Brief) bool { return true })
				s.Digest()
				_, _, _ = s.Counts(), s.Head(), s.NowMillis()
				mu.RUnlock()
			}
		})
	}
	for i := range 200 {
		mu.Lock()
		id := shard.NewTaskID(1, int64(1000+i), uint64(i))
		s.Apply(shard.At{Index: uint64(i)}, submitOf(id, testSpec()).Append(nil), nil)
		s.Apply(shard.At{Index: uint64(i)}, (&Complete{ID: id, Agent: "w", Epoch: 1}).Append(nil), nil)
		mu.Unlock()
	}
	wg.Wait()
}

// TestScanIsBounded checks that each scan step visits a bounded number of tasks, and that a full
// scan returns every task once.
func TestScanIsBounded(t *testing.T) {
	cold := ledgertest.NewMemCold()
	s, _ := newTestTasks(t, 1, cold)
	const n = 3*scanTasks + 5
	for i := range n {
		id := shard.NewTaskID(1, int64(i), uint64(i))
		s.Apply(shard.At{Index: 1}, submitOf(id, testSpec()).Append(nil), nil)
		if i%3 > 0 {
			s.Apply(shard.At{Index: 1}, (&Complete{ID: id, Agent: "w", Epoch: 1}).Append(nil), nil)
		}
		if i == n/2 {
			puts, deletes, _ := s.Freeze()
			cold.Write(puts, deletes)
			s.Thaw()
		}
	}
	seen, steps := 0, 0
	for q := (Query{States: []shard.State{shard.StateCompleted}}); ; steps++ {
		p, err := s.Scan(q)
		if err != nil || len(p.Tasks) > scanTasks {
			t.Fatal(len(p.Tasks), err)
		}
		seen += len(p.Tasks)
		if !p.More {
			break
		}
		if p.Next.Compare(q.After) <= 0 {
			t.Fatal("a scan step made no progress")
		}
		q.After = p.Next
	}
	if want := n - (n+2)/3; seen != want || steps != 3 {
		t.Errorf("%d tasks in %d steps, want %d in 3", seen, steps, want)
	}
	p, err := s.Scan(Query{Agent: "nobody"})
	if err != nil || len(p.Tasks) != 0 || !p.More {
		t.Errorf("a scan step without matches: %+v, %v", p, err)
	}
	for _, limit := range []int{1, scanTasks, scanTasks + 1, n, n + 1} {
		if l, err := s.List(Query{Limit: limit}); len(l) != min(limit, n) || err != nil {
			t.Errorf("limit %d: %d tasks, %v", limit, len(l), err)
		}
	}
	for _, r := range [][2]int{{0, 1}, {0, 2}, {5, 500}, {n/2 - 3, n/2 + 3}, {n - 9, n - 1}, {n - 2, 2 * n}} { // in the checkpoint, in memory, in both
		l, err := s.List(Query{After: shard.NewTaskID(1, int64(r[0]), uint64(r[0])), Before: shard.NewTaskID(1, int64(r[1]), uint64(r[1]))})
		if len(l) != min(r[1], n)-r[0]-1 || err != nil || len(l) > 0 && l[0].ID.Millis() != int64(r[0]+1) {
			t.Errorf("between %v: %d tasks, %v", r, len(l), err)
		}
		checkList(t, s, Query{After: shard.NewTaskID(1, int64(r[0]), uint64(r[0])), Before: shard.NewTaskID(1, int64(r[1]), uint64(r[1]))})
	}
}

// TestFreezeTwice checks that a Freeze without a Thaw loses no data.
func TestFreezeTwice(t *testing.T) {
	cold := ledgertest.NewMemCold()
	s, _ := newTestTasks(t, 1, cold)
	for i := range 4 {
		id := shard.NewTaskID(1, int64(i), 1)
		s.Apply(shard.At{Index: 1}, submitOf(id, testSpec()).Append(nil), nil)
		s.Apply(shard.At{Index: 1}, (&Complete{ID: id, Agent: "w", Epoch: 1}).Append(nil), nil)
		s.Apply(shard.At{Index: 1}, (&Refused{ID: id, Agent: "w", Epoch: 1, Code: shard.StaleLease}).Append(nil), nil)
		puts, deletes, _ := s.Freeze()
		cold.Write(puts, deletes)
		checkInvariants(t, s)
	}
	s.Thaw()
	s.Thaw()
	checkInvariants(t, s)
	if l := checkList(t, s, Query{}); len(l) != 4 || s.slab.used != 0 {
		t.Errorf("%d tasks, %d in memory", len(l), s.slab.used)
	}
}

// TestAllocations limits the amortized allocations of a task lifecycle.
func TestAllocations(t *testing.T) {
	log := benchLog(2000, true)
	s, _ := newTestTasks(t, 1, ledgertest.NewMemCold())
	s.journal.Sink = func([]byte) {}
	events := make([]Event, 0, 4)
	i := 0
	got := testing.AllocsPerRun(1500, func() {
		for range 2 {
			_, events = s.Apply(shard.At{Index: 1, TimeMillis: 1}, log[i], events[:0])
			i++
		}
	})
	if got > 0.5 {
		t.Errorf("%.1f allocations per lifecycle, want a few per hundred lifecycles", got)
	}
}
