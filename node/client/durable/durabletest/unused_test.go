package durabletest_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// shipper is an app whose handlers may call the child ship.
type shipper struct {
	log    strings.Builder
	flow   *durable.Declared[any, string]
	orders *durable.Declared[string, string]
}

func newShipper(t *testing.T) *shipper {
	t.Helper()
	s := &shipper{}
	c, err := client.New(client.Config{URLs: []string{"unix:" + t.TempDir() + "/absent"}})
	equal(t, err, nil)
	app, err := durable.New(durable.Config{Client: c, Connection: client.Connection{Logger: slog.New(slog.NewTextHandler(&s.log, nil))}})
	equal(t, err, nil)
	ship := durable.Task(app, "ship:order", echo[string])
	refund := durable.Remote[string, any](app, "refund:order")
	s.flow = durable.Task(app, "flow:x", func(ctx context.Context, _ any) (string, error) {
		mail, _ := durable.Step(ctx, "mail", echo[string], "real")
		_, _ = durable.Map(ctx, "read", durable.Func(echo[int]), []int{1})
		if ok, err := durable.Ask[bool](ctx, "ok", "Ship?"); !ok {
			return mail, err
		}
		if err := durable.Undo(ctx, "ship", refund, mail); err != nil {
			return "", err
		}
		return durable.Call(ctx, "ship", ship, mail)
	})
	s.orders = durable.Keyed(app, "orders:x", func(ctx context.Context, _ string) (string, error) {
		if ok, err := durable.Signal[bool](ctx, "order"); !ok {
			return "", err
		}
		return durable.Call(ctx, "ship", ship, "real")
	})
	return s
}

// warns checks that the log has one line with each text, and no other line.
func (s *shipper) warns(t *testing.T, texts ...string) {
	t.Helper()
	log := s.log.String()
	if got := strings.Count(log, "\n"); got != len(texts) {
		t.Fatalf("the log has %d lines, want %d: %s", got, len(texts), log)
	}
	for _, text := range texts {
		if !strings.Contains(log, text) {
			t.Fatalf("the log is %s, want %q in it", log, text)
		}
	}
}

func TestOutcomeForAFunctionGetsOneWarning(t *testing.T) {
	for _, name := range []string{"mail", "read", "read/0"} {
		s := newShipper(t)
		run := durabletest.New(t.Context(), s.flow, nil).Supply(name, "stub")
		stops(t, run, "waiting", `the question "ok"`)
		s.warns(t, "mock the function")
		completes(t, run.Answer("ok", true).Supply(name, "stub"), "real")
		s.warns(t, "name="+name)
	}
}

func TestMisspelledOutcomeGetsAWarningAtTheEnd(t *testing.T) {
	s := newShipper(t)
	run := durabletest.New(t.Context(), s.flow, nil).Supply("ship:ordre", "stub")
	stops(t, run, "waiting", `the question "ok"`)
	s.warns(t)
	completes(t, run.Answer("ok", true), "real")
	s.warns(t, "has replaced nothing")
}

func TestMatchingOutcomesGetNoWarning(t *testing.T) {
	s := newShipper(t)
	run := durabletest.New(t.Context(), s.flow, nil).Answer("ok", true).Supply("ship", "stub")
	completes(t, run.Supply("ship:order", "shadowed").Supply("ship!undo", nil).Supply("refund:order", nil), "stub")
	completes(t, durabletest.New(t.Context(), s.flow, nil).Answer("ok", false).Supply("ship:order", "on another branch"), "real")
	s.warns(t)
}

func TestKeyMayUseAnOutcomeInALaterRun(t *testing.T) {
	for name, want := range map[string]struct {
		state    string
		warnings []string
	}{"ship": {"stub", nil}, "shpi": {"real", []string{"has replaced nothing"}}} {
		s := newShipper(t)
		key := durabletest.NewKey(t.Context(), s.orders, "ann", "").Supply(name, "stub")
		_, err := key.Send("order", false).State()
		equal(t, err, nil)
		s.warns(t)
		state, err := key.Send("order", true).State()
		equal(t, []any{state, err}, []any{want.state, nil})
		s.warns(t, want.warnings...)
	}
}
