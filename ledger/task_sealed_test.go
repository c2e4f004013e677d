package ledger

import (
	"bytes"
	"encoding/base32"
	"reflect"
	"testing"
)

// TestDecoder checks that Decoder accepts the same input as DecodeCommand and does not modify
// earlier results.
func TestDecoder(t *testing.T) {
	var d Decoder
	type made struct {
		c    Command
		want []byte
	}
	var all []made
	for range decoderBatch + 1 {
		for _, c := range fullCommands() {
			b := c.Append(nil)
			got, err := d.Command(b)
			if err != nil {
				t.Fatalf("%T: %v", c, err)
			}
			all = append(all, made{got, b})
		}
	}
	for _, m := range all {
		if b := m.c.Append(nil); !bytes.Equal(b, m.want) || m.c.kind() != kind(m.want[1]) {
			t.Fatalf("%T: %x, want %x", m.c, b, m.want)
		}
	}
	for _, c := range fullCommands() {
		b := c.Append(nil)
		for i := range b {
			for _, bad := range [][]byte{b[:i], append(b[:i:i], append([]byte{b[i] ^ 0x81}, b[i+1:]...)...), append(b[:len(b):len(b)], 0)} {
				_, err := d.Command(bad)
				if _, want := DecodeCommand(bad); (err == nil) != (want == nil) {
					t.Fatalf("%T, %x: %v, want %v", c, bad, err, want)
				}
			}
		}
	}
}

func TestSealed(t *testing.T) {
	spec := testSpec()
	for _, x := range []struct {
		guarantee Guarantee
		key       string
		async     bool
	}{{BestEffort, "", true}, {BestEffort, "k", false}, {AtLeastOnce, "", false}} {
		spec.Guarantee, spec.Key = x.guarantee, x.key
		c := submitOf(NewTaskID(3, 4, 5), spec)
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
	tasks, _ := newTestTasks(t, 3, newMemCold())
	spec := testSpec()
	spec.Key, spec.Session, spec.Description, spec.Context, spec.DeadlineMillis, spec.Parent = "k", "s", "d", []byte("1"), 1<<50, NewTaskID(1, 1, 1)
	c := submitOf(NewTaskID(3, 4, 5), spec)
	if o, _ := tasks.Apply(At{Index: 1, Term: 1, TimeMillis: 10}, c.Append(nil), nil); o.Code != OK {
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
	if other := NewTaskID(3, 4, 6); tasks.Offer(&other, &got) {
		t.Error("Offer returned a task that does not exist")
	}
}

// TestIDText checks that every ID is formatted as base32hex.
func TestIDText(t *testing.T) {
	text := base32.NewEncoding(idDigits).WithPadding(base32.NoPadding)
	for i := range 128 {
		id := NewTaskID(1<<16-1, 0, 0x123456789abcdef)
		id[i/8] ^= 1 << (i % 8)
		if s := "t" + text.EncodeToString(id[:]); id.String() != s {
			t.Errorf("%s, want %s", id, s)
		} else if got, err := ParseTaskID(s); got != id || err != nil {
			t.Errorf("%s is read as %s, %v", s, got, err)
		}
	}
}

// A stencil must produce the same bytes as the regular encoder.
func TestStencil(t *testing.T) {
	for _, guarantee := range []Guarantee{BestEffort, AtLeastOnce} {
		spec := testSpec()
		spec.Guarantee = guarantee
		x := NewStencil(submitOf(NewTaskID(9, 9, 9), spec))
		for i, input := range []string{"", "{}", `"` + string(bytes.Repeat([]byte("x"), 300)) + `"`, "1"} {
			for _, key := range []string{"", "some key"} {
				id := NewTaskID(1, 2, uint64(i))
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
