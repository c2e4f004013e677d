package ledger

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/goldenfile"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
)

func TestCommandsRoundTrip(t *testing.T) {
	seen := map[wire.Kind]bool{}
	for _, c := range fullCommands() {
		seen[c.CommandKind()] = true
		b := c.Append([]byte("before"))[len("before"):]
		got, err := DecodeCommand(b)
		if err != nil {
			t.Fatalf("%T: %v", c, err)
		}
		if !reflect.DeepEqual(got, c) {
			t.Errorf("%T: got  %+v\nwant %+v", c, got, c)
		}
		for i := range b { // every truncation is rejected
			if _, err := DecodeCommand(b[:i]); !errors.Is(err, ErrMalformed) {
				t.Errorf("%T truncated to %d of %d bytes: %v", c, i, len(b), err)
			}
		}
		if _, err := DecodeCommand(append(bytes.Clone(b), 0)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%T with a trailing byte: %v", c, err)
		}
	}
	for k := range wire.Kind(255) {
		if (wire.Kinds[k].Owner != 0) != seen[k] {
			t.Errorf("kind %d has no test", k)
		}
	}
}

func TestDecodeCommandRejectsInvalidInput(t *testing.T) {
	ok := (&Retry{ID: NewTaskID(1, 2, 3), By: "x"}).Append(nil)
	with := func(i int, b ...byte) []byte {
		return append(append(bytes.Clone(ok[:i]), b...), ok[min(len(ok), i+len(b)):]...)
	}
	fail := (&Fail{Agent: "a"}).Append(nil)
	notBool := bytes.Clone(fail)
	notBool[len(notBool)-5] = 2
	noParent := (&Submit{}).Append(nil)
	noParent[2+16+32+3] = byte(privateConstant("task", "specHasParent"))
	for name, b := range map[string][]byte{
		"nothing": {}, "version 0": with(0, 0), "version 2": with(0, 2), "kind 0": with(1, 0), "unknown kind": with(1, 99),
		"long length":          append(bytes.Clone(ok[:18]), 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01),
		"longer length":        append(bytes.Clone(ok[:18]), 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02),
		"padded length":        append(bytes.Clone(ok[:18]), 0x81, 0x00, 'x'),
		"not a boolean":        notBool,
		"empty parent":         append(noParent[:2+16+32+4+6:2+16+32+4+6], append(make([]byte, 16), noParent[2+16+32+4+6:]...)...),
		"spec flag 4":          func() []byte { b := (&Submit{}).Append(nil); b[2+16+32+3] = 4; return b }(),
		"many members":         append((&ClusterInit{}).Append(nil)[:20], 0xff, 0xff, 0x03),
		"32 bits":              append((&ClusterInit{}).Append(nil)[:19], 0xff, 0xff, 0xff, 0xff, 0x10, 0),
		"records of version 3": (&AuditFormat{Version: 3}).Append(nil),
		"a later format":       (&Format{Version: FormatNow + 1}).Append(nil),
		"over the limit":       make([]byte, MaxCommandBytes+1),
	} {
		if c, err := DecodeCommand(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %+v, %v", name, c, err)
		}
	}
	big := &Complete{Result: make([]byte, MaxCommandBytes-2-16-1-1-4-1-1-1-1)}
	b := big.Append(nil)
	if len(b) != MaxCommandBytes {
		t.Fatalf("%d bytes, want the limit %d", len(b), MaxCommandBytes)
	}
	if _, err := DecodeCommand(b); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	if _, err := DecodeCommand(append(b, 0)); !errors.Is(err, ErrMalformed) {
		t.Errorf("one over the limit: %v", err)
	}
}

func commandName(c Command) string { return wire.Kinds[c.CommandKind()].Name }

// TestCommandsV1 checks that version 1 commands still decode.
func TestCommandsV1(t *testing.T) {
	now, order := map[string][]byte{}, []string{}
	for i, c := range fullCommands() {
		n := commandName(c)
		if i >= len(fullCommands())/2 {
			n += "-empty"
		}
		now[n], order = c.Append(nil), append(order, n)
	}
	goldenfile.Check(t, "testdata/commands_v1.txt", now, order, func(n string, b []byte) ([]byte, error) {
		c, err := DecodeCommand(b)
		if err != nil {
			return nil, err
		}
		if name := commandName(c); name != strings.TrimSuffix(n, "-empty") {
			return nil, fmt.Errorf("it is a %s now", name)
		}
		return c.Append(nil), nil
	})
}

func FuzzDecodeCommand(f *testing.F) {
	for _, c := range fullCommands() {
		f.Add(c.Append(nil))
	}
	f.Add((&Submit{Spec: Spec{Affinity: "chat-7", AffinityWaitMillis: 1500}}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := DecodeCommand(b)
		if err != nil {
			return
		}
		if again := c.Append(nil); !bytes.Equal(again, b) {
			t.Fatalf("%T has two encodings\n%x\n%x", c, b, again)
		}
		// Any command that decodes can be applied to either state machine.
		s := NewTasks(3, ledgertest.NewMemCold(), func([]byte) {})
		ctl := NewControl(ledgertest.NewMemCold(), func([]byte) {})
		for i := range 2 {
			s.Apply(At{Index: uint64(i)}, b, nil)
			ctl.Apply(At{Index: uint64(i)}, b, nil)
		}
	})
}

// TestApplyPanicsOnUndecodableCommand checks that an undecodable log entry stops the replica.
func TestApplyPanicsOnUndecodableCommand(t *testing.T) {
	damage := func(c Command) map[string][]byte {
		good := c.Append(nil)
		return map[string][]byte{"nothing": {}, "version": append([]byte{2}, good[1:]...), "kind": append([]byte{1, 99}, good[2:]...),
			"truncated": good[:9], "trailing": append(bytes.Clone(good), 0)}
	}
	ofControl := damage(&AgentDeregister{ID: "a-long-name"})
	for name, b := range damage(&Due{ID: NewTaskID(1, 1, 1)}) {
		s, j := newTestTasks(t, 1, ledgertest.NewMemCold())
		if what := ledgertest.Panics(func() { s.Apply(At{Index: 7}, b, nil) }); !strings.Contains(what, "shard 1 entry 7") {
			t.Errorf("%s: a task shard panics with %q", name, what)
		}
		c := NewControl(ledgertest.NewMemCold(), j.Append)
		if what := ledgertest.Panics(func() { c.Apply(At{Index: 7}, ofControl[name], nil) }); !strings.Contains(what, "control shard entry 7") {
			t.Errorf("%s: the control shard panics with %q", name, what)
		}
	}
	s, _ := newTestTasks(t, 1, ledgertest.NewMemCold())
	if what := ledgertest.Panics(func() { s.Apply(At{}, append((&Submit{}).Append(nil), 0), nil) }); what == "" {
		t.Error("a submit with a trailing byte was applied")
	}
}

// TestRequestHash checks that the hash covers the request but not the caller or the idempotency
// key.
func TestRequestHash(t *testing.T) {
	base := fullCommands()[0].(*Submit).Spec
	base.Affinity, base.AffinityWaitMillis = "chat-7", 1500
	h := RequestHash(&base)
	same := base
	same.Key, same.SubmittedBy = "other", "mallory"
	if RequestHash(&same) != h {
		t.Error("key or submitter change the request hash")
	}
	v := reflect.ValueOf(&base).Elem()
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if name == "Key" || name == "SubmittedBy" || name == "Provenance" {
			continue
		}
		other := base
		reflect.ValueOf(&other).Elem().Field(i).SetZero()
		if RequestHash(&other) == h {
			t.Errorf("%s does not change the request hash", name)
		}
	}
}

func TestCommandOfTheOtherShardIsRejected(t *testing.T) {
	for format := uint8(Format1); format <= FormatNow; format++ {
		tasks, j := newTestTasks(t, 1, ledgertest.NewMemCold())
		ctl := NewControl(ledgertest.NewMemCold(), j.Append)
		applyToOther := map[wire.Owner]func(Command) Outcome{
			wire.OwnerControl: func(c Command) Outcome { o, _ := tasks.Apply(At{}, c.Append(nil), nil); return o },
			wire.OwnerTask:    func(c Command) Outcome { o, _ := ctl.Apply(At{}, c.Append(nil), nil); return o },
		}
		for _, apply := range applyToOther {
			apply(&Format{Version: format})
		}
		records := len(j.Records)
		for _, c := range fullCommands() {
			kind := wire.Kinds[c.CommandKind()]
			apply := applyToOther[kind.Owner]
			if apply == nil {
				continue
			}
			want := Invalid
			if kind.Since > format {
				want = UpgradeNotFinished
			}
			if o := apply(c); o.Code != want || len(j.Records) != records {
				t.Errorf("%s in format %d: %+v, want %s and no record", kind.Name, format, o, want)
			}
		}
	}
}
