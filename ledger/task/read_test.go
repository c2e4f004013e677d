package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// PeekKey follows a key through memory, the checkpoint, eviction and reuse.
func TestPeekKey(t *testing.T) {
	cold := ledgertest.NewMemCold()
	s, _ := newTestTasks(t, 1, cold)
	spec := testSpec()
	spec.Key = "key"
	expect := func(when string, want shard.TaskID) {
		t.Helper()
		if task, ok, err := s.PeekKey(spec.Fleet, spec.Key); err != nil || ok == want.IsZero() || task.ID != want {
			t.Fatalf("%s: %s, %t, %v; want %s", when, task.ID, ok, err, want)
		}
		if _, ok, err := s.PeekKey("other", spec.Key); ok || err != nil {
			t.Fatalf("%s, in another fleet: %t, %v", when, ok, err)
		}
	}
	first, second := shard.NewTaskID(1, 1, 1), shard.NewTaskID(1, 2, 2)
	for _, x := range []struct {
		name    string
		command shard.Command
		want    shard.TaskID
	}{
		{"submitted", submitOf(first, spec), first},
		{"completed", &Complete{ID: first, Agent: "w", Epoch: 1}, first},
		{"evicted", &Evict{BeforeMillis: 2000, IDs: []shard.TaskID{first}}, shard.TaskID{}},
		{"reused", submitOf(second, spec), second},
	} {
		if o, _ := s.Apply(shard.At{Index: 1, TimeMillis: 1000}, x.command.Append(nil), nil); o.Code != shard.OK {
			t.Fatal(x.name, o)
		}
		expect(x.name, x.want)
		meta := s.BeginFreeze()
		puts, deletes, _ := s.FreezeSome(1 << 20)
		cold.Write(puts, deletes)
		s.Thaw()
		if err := s.Restore(meta); err != nil {
			t.Fatal(err)
		}
		expect(x.name+" and restored", x.want)
	}
}
