package task

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"reflect"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// TestColdHooks covers erasing a task and retrying a hook. Each looks up a second task, and both
// tasks may exist only in the checkpoint.
func TestColdHooks(t *testing.T) {
	cold := ledgertest.NewMemCold()
	s, _ := newTestTasks(t, 1, cold)
	apply := func(c shard.Command) shard.Outcome {
		t.Helper()
		o, _ := s.Apply(shard.At{Index: 1, TimeMillis: 1000}, c.Append(nil), nil)
		return o
	}
	checkpoint := func() {
		puts, deletes, _ := s.Freeze()
		cold.Write(puts, deletes)
		s.Thaw()
	}
	spec := testSpec()
	spec.Guarantee, spec.Key, spec.Input = shard.ExactlyOnce, "k", []byte(`"secret"`)
	terms := Terms{Self: true, Rollback: Hook{Action: "undo", Target: "it"}}
	id := shard.NewTaskID(1, 1, 1)
	if o := apply(&Declare{ID: id, RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms, Agent: "w", Node: "n"}); o.Code != shard.OK {
		t.Fatal(o)
	}
	x, _, _ := s.Task(id)
	if o := apply(&Complete{ID: id, Agent: "w", Epoch: x.Epoch, Result: []byte(`"made"`)}); o.Code != shard.OK {
		t.Fatal(o)
	}
	if o := apply(&Rollback{ID: id, By: "someone"}); o.Code != shard.OK {
		t.Fatal(o)
	}
	x, _, _ = s.Task(id)
	hook := x.Txn.Rollback
	if o := apply(&Complete{ID: hook, Agent: "w", Epoch: 1 << 32}); o.Code != shard.OK {
		t.Fatal(o)
	}
	checkpoint()
	if o := apply(&Retry{ID: hook, By: "someone"}); o.Code != shard.BadState || o.ID != hook {
		t.Errorf("a hook task that is no longer needed was retried: %+v", o)
	}
	if o := apply(&Erase{ID: id, By: "someone"}); o.Code != shard.OK || o.ID != id {
		t.Fatalf("erased: %+v", o)
	}
	for _, id := range []shard.TaskID{id, hook} {
		x, ok, err := s.Task(id)
		if !ok || err != nil || x.ID != id || len(x.Spec.Input)+len(x.Spec.Context)+len(x.Result) > 0 {
			t.Errorf("%s: %v %v: input %s, context %s, result %s", id, ok, err, x.Spec.Input, x.Spec.Context, x.Result)
		}
	}
	checkInvariants(t, s)
}

// TestPacked checks that a task open at a checkpoint keeps its contents and no longer references
// shared memory.
func TestPacked(t *testing.T) {
	s, _ := newTestTasks(t, 1, ledgertest.NewMemCold())
	var want []Task
	for i := range 3 {
		id := shard.NewTaskID(1, int64(i), 1)
		s.Apply(shard.At{Index: 1}, submitOf(id, testSpec()).Append(nil), nil)
		x, _, _ := s.Task(id)
		want = append(want, x)
	}
	packed := &s.pack.room[0]
	s.Freeze()
	for i, x := range want {
		place, e := s.find(x.ID)
		if place == 0 || e.flags&flagPacked != 0 || i == 0 && &e.spec[0] == packed {
			t.Errorf("%s still shares memory with other tasks", x.ID)
		}
		if got, _, _ := s.Task(x.ID); !reflect.DeepEqual(got, x) {
			t.Errorf("%+v, want %+v", got, x)
		}
	}
}

// TestKeepCommands checks that long values alias the command's buffer, unmodified, until the next
// checkpoint.
func TestKeepCommands(t *testing.T) {
	s, _ := newTestTasks(t, 1, ledgertest.NewMemCold())
	s.KeepCommands()
	long := []byte(`"` + strings.Repeat("x", packBytes/4) + `"`)
	id, spec := shard.NewTaskID(1, 1, 1), testSpec()
	spec.Input = long
	cmd := submitOf(id, spec).Append(nil)
	s.Apply(shard.At{Index: 1}, cmd, nil)
	in := func(b, whole []byte) bool {
		return len(b) > 0 && bytes.Contains(whole, b) && &b[len(b)-1] == &whole[len(whole)-1]
	}
	if _, e := s.find(id); !in(e.spec, cmd) || cap(e.spec) != len(e.spec) {
		t.Error("a long spec was copied, or has spare capacity")
	}
	s.Freeze()
	if _, e := s.find(id); in(e.spec, cmd) {
		t.Error("an open task still aliases the log after a checkpoint")
	}
	s.Apply(shard.At{Index: 2}, (&Complete{ID: id, Agent: "a", Epoch: 1, Result: long}).Append(nil), nil)
	if x, ok, err := s.Task(id); !ok || err != nil || x.State != shard.StateCompleted || !bytes.Equal(x.Result, long) || !bytes.Equal(x.Spec.Input, long) {
		t.Errorf("%v %v %v: input of %d, result of %d bytes", x.State, ok, err, len(x.Spec.Input), len(x.Result))
	}
	checkInvariants(t, s)
}

// TestMain shortens eras to 16 records so that every test spans many eras. Under -short, randomized tests use
// half of their default seeds.
func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		*seedsFlag = 1
	}
	eraRecordsBits = 4
	debug.SetGCPercent(400) // the heap is small, so the default would collect constantly
	os.Exit(m.Run())
}

// withoutEra rewrites a finished task's rows in the legacy format, which has no era.
func withoutEra(t *testing.T, cold *ledgertest.MemCold, id shard.TaskID) {
	t.Helper()
	var w row
	name := string(endedKey(id))
	if err := w.decode(id, cold.Rows[name]); err != nil {
		t.Fatal(err)
	}
	e := w.entry(new(names))
	era := e.era
	e.era = 0
	cold.Rows[name] = e.appendRow(nil)
	cold.Write([]shard.KV{{appendKeyKey(nil, 0, &e.key), id[:]}}, [][]byte{appendKeyKey(nil, era, &e.key)})
}

// TestKeysOfAllEras checks that a key is found in any era, including legacy rows, and that evicting
// its task deletes the row.
func TestKeysOfAllEras(t *testing.T) {
	cold := ledgertest.NewMemCold()
	s, _ := newTestTasks(t, 1, cold)
	apply := func(c shard.Command) shard.Outcome {
		o, _ := s.Apply(shard.At{Index: 1, TimeMillis: 1000}, c.Append(nil), nil)
		return o
	}
	checkpoint := func() (meta []byte) {
		meta = s.BeginFreeze()
		puts, deletes, _ := s.FreezeSome(1 << 20)
		if err := ledgertest.UniqueKeys(puts, deletes); err != nil {
			t.Fatal(err)
		}
		cold.Write(puts, deletes)
		s.Thaw()
		return meta
	}
	const n = 100
	key := func(i int) Spec {
		sp := testSpec()
		sp.Key = fmt.Sprint("key", i)
		return sp
	}
	id := func(i int) shard.TaskID { return shard.NewTaskID(1, int64(1+i), uint64(i)) }
	var meta []byte
	for i := range n {
		apply(submitOf(id(i), key(i)))
		if o := apply(&Complete{ID: id(i), Agent: "w", Epoch: 1}); o.Code != shard.OK {
			t.Fatal(o)
		}
		if i%10 == 9 {
			meta = checkpoint()
		}
	}
	if len(s.eras) < n/16 {
		t.Fatalf("%d eras", len(s.eras))
	}
	for i := range 10 {
		withoutEra(t, cold, id(i))
	}
	if err := s.Restore(meta); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if o := apply(submitOf(shard.NewTaskID(1, 5000, uint64(i)), key(i))); !o.Replayed || o.ID != id(i) {
			t.Fatalf("key %d: %+v", i, o)
		}
	}
	for i := range n {
		apply(&Evict{BeforeMillis: 2000, IDs: []shard.TaskID{id(i)}})
		if i%3 == 0 { // reused immediately, in the same or a later era
			if o := apply(submitOf(shard.NewTaskID(1, 6000, uint64(i)), key(i))); o.Replayed {
				t.Fatalf("key %d was not deleted: %+v", i, o)
			}
		}
	}
	meta = checkpoint()
	if rows, want := keyRows(cold), (n+2)/3; rows != want {
		t.Errorf("%d key rows are left, want %d", rows, want)
	}
	if err := s.Restore(meta); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if o := apply(submitOf(shard.NewTaskID(1, 7000, uint64(i)), key(i))); o.Replayed != (i%3 == 0) {
			t.Errorf("key %d: %+v", i, o)
		}
	}
}

func keyRows(cold *ledgertest.MemCold) (n int) {
	for name := range cold.Rows {
		if name[0] == prefixKey || name[0] == prefixOldKey {
			n++
		}
	}
	return n
}

func FuzzDecodeRow(f *testing.F) {
	id := shard.NewTaskID(1, 2, 3)
	s := testSpec()
	e := entry{id: id, state: shard.StateReady, key: [16]byte{1}, agent: "w", err: "e", result: []byte("r"), spec: s.Append(nil), epoch: 300}
	f.Add(e.appendRow(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var w row
		if w.decode(id, b) != nil {
			return
		}
		e := w.entry(new(names))
		if again := e.appendRow(nil); !bytes.Equal(again, b) {
			t.Fatalf("two encodings\n%x\n%x", b, again)
		}
		w.task()
	})
}
