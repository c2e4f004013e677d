//go:build e2e

package e2etest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/testhook"
)

// A stream whose filter matches nothing still sends keepalives with its current position.
func TestEventsFilteredOut(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, func(cfg *node.Config) { realtime.Single(cfg); testhook.Of(cfg).PingAfter = 50 * time.Millisecond })
	ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
	defer stop()
	enough := errors.New("enough")
	submits := func(string) {
		go func() {
			for ctx.Err() == nil {
				if _, err := c.Nodes[0].Submit(ctx, []api.TaskSpec{{Action: "do", Target: "it"}}, "me"); err != nil {
					return // the test has ended
				}
			}
		}()
	}
	var looked []string
	err := c.Nodes[0].Events(ctx, api.EventRequest{Filter: api.AuditFilter{Verb: "none", Shard: -1}}, submits, func(ev api.Event) error {
		if ev.ID != "" {
			t.Errorf("%s passed", ev.Record.Verb)
		}
		if looked = append(looked, ev.Next); len(looked) == 3 {
			return enough
		}
		return nil
	})
	if !errors.Is(err, enough) || looked[0] == looked[2] {
		t.Fatalf("%d keepalives, at %q: %v", len(looked), looked, err)
	}
	if _, err := realtime.CoreOf(c.Nodes[0]).Audit.EventStart(looked[2]); err != nil {
		t.Error(err)
	}
}
