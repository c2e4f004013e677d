package task

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func TestSealed(t *testing.T) {
	spec := testSpec()
	for _, x := range []struct {
		guarantee shard.Guarantee
		key       string
		async     bool
	}{{shard.BestEffort, "", true}, {shard.BestEffort, "k", false}, {shard.AtLeastOnce, "", false}} {
		spec.Guarantee, spec.Key = x.guarantee, x.key
		c := submitOf(shard.NewTaskID(3, 4, 5), spec)
		s, b := c.Seal([]byte("before"))
		var d Decoder
		again, err := d.Command(s.Bytes())
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []*Sealed{&s, again.(*Sealed)} {
			if s.Async() != x.async || s.ID() != c.ID || !reflect.DeepEqual(s.Open(), c) || !bytes.Equal(append([]byte("before"), s.Bytes()...), b) {
				t.Errorf("%+v, sealed from %+v", s.Open(), c)
			}
		}
	}
}

// TestOffer checks that the offer sent to an agent matches the result of Task.
func TestOffer(t *testing.T) {
	tasks, _ := newTestTasks(t, 3, ledgertest.NewMemCold())
	spec := testSpec()
	spec.Key, spec.Session, spec.Description, spec.Context, spec.DeadlineMillis, spec.Parent = "k", "s", "d", []byte("1"), 1<<50, shard.NewTaskID(1, 1, 1)
	c := submitOf(shard.NewTaskID(3, 4, 5), spec)
	if o, _ := tasks.Apply(shard.At{Index: 1, Term: 1, TimeMillis: 10}, c.Append(nil), nil); o.Code != shard.OK {
		t.Fatalf("%+v", o)
	}
	got := Task{Error: "of the task before"}
	want, ok, err := tasks.Task(c.ID)
	if !tasks.Offer(&c.ID, &got) || !ok || err != nil {
		t.Fatal(err)
	}
	s := want.Spec
	told := Task{ID: want.ID, State: want.State, Epoch: want.Epoch, Attempts: want.Attempts, Txn: want.Txn,
		Spec: Spec{Fleet: s.Fleet, Action: s.Action, Target: s.Target, Key: s.Key, Session: s.Session, Description: s.Description, Input: s.Input, Context: s.Context,
			Priority: s.Priority, Guarantee: s.Guarantee, LeaseMillis: s.LeaseMillis, DeadlineMillis: s.DeadlineMillis, Parent: s.Parent}}
	if !reflect.DeepEqual(got, told) {
		t.Errorf("%+v, want %+v", got, told)
	}
	if other := shard.NewTaskID(3, 4, 6); tasks.Offer(&other, &got) {
		t.Error("Offer returned a task that does not exist")
	}
}

// A stencil must produce the same bytes as the regular encoder.
func TestStencil(t *testing.T) {
	for _, guarantee := range []shard.Guarantee{shard.BestEffort, shard.AtLeastOnce} {
		spec := testSpec()
		spec.Guarantee = guarantee
		x := NewStencil(submitOf(shard.NewTaskID(9, 9, 9), spec))
		for i, input := range []string{"", "{}", `"` + string(bytes.Repeat([]byte("x"), 300)) + `"`, "1"} {
			for _, key := range []string{"", "some key"} {
				id := shard.NewTaskID(1, 2, uint64(i))
				spec.Input, spec.Key = []byte(input), key
				c := submitOf(id, spec)
				c.RequestHash = RequestHash(&c.Spec)
				want, _ := c.Seal(nil)
				got, b := x.Seal([]byte("before"), id, key, []byte(input))
				if !bytes.Equal(got.Bytes(), want.Bytes()) || got.Async() != want.Async() || string(b) != "before"+string(want.Bytes()) {
					t.Errorf("input %q, key %q:\n%x, want\n%x", input, key, got.Bytes(), want.Bytes())
				}
			}
		}
	}
}
