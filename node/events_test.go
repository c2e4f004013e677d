package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A stream whose filter matches nothing still sends keepalives with its current position.
func TestEventsFilteredOut(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, func(cfg *Config) { single(cfg); cfg.pingAfter = 50 * time.Millisecond })
	ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
	defer stop()
	enough := errors.New("enough")
	submits := func(string) {
		go func() {
			for ctx.Err() == nil {
				if _, err := c.nodes[0].Submit(ctx, []api.TaskSpec{{Action: "do", Target: "it"}}, "me"); err != nil {
					return // the test has ended
				}
			}
		}()
	}
	var looked []string
	err := c.nodes[0].Events(ctx, api.EventRequest{Filter: api.AuditFilter{Verb: "none", Shard: -1}}, submits, func(ev api.Event) error {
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
	if _, err := c.nodes[0].core.Load().audit.EventStart(looked[2]); err != nil {
		t.Error(err)
	}
}
