package contain

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func count(t *testing.T) float64 {
	r := prometheus.NewRegistry()
	r.MustRegister(Panics)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	return families[0].GetMetric()[0].GetCounter().GetValue()
}

func explode() { panic("private value") }

func TestChildPanicFailsTheOperation(t *testing.T) {
	Expect(t)
	var out bytes.Buffer
	before, siblingDone := count(t), false
	err := Call(slog.New(slog.NewTextHandler(&out, nil)), "listing", func() error {
		var g Group
		g.Go(explode)
		g.Go(func() { siblingDone = true })
		g.Wait()
		return nil
	})
	if !errors.Is(err, ErrPanic) || strings.Contains(err.Error(), "private") || !siblingDone || count(t) != before+1 {
		t.Errorf("error %v, sibling done %v, counted %v", err, siblingDone, count(t)-before)
	}
	for _, want := range []string{"site=listing", "private value", "contain.explode"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("log lacks %q: %s", want, &out)
		}
	}
	if err := Call(nil, "reading", func() error { return io.EOF }); !errors.Is(err, io.EOF) || count(t) != before+1 {
		t.Errorf("an ordinary error became %v", err)
	}
}

func TestLoopRestartsUntilCancelled(t *testing.T) {
	Expect(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*restartDelay+time.Millisecond)
		defer cancel()
		runs := 0
		Loop(ctx, slog.New(slog.DiscardHandler), "loop", func() { runs++; explode() })
		if runs != 3 {
			t.Errorf("%d runs, want 3", runs)
		}
	})
}
