//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Each task outlasts three times of its schedule.
func TestOverlapDecidesWhetherATimeFiresBesideAnUnfinishedTask(t *testing.T) {
	cases := map[string]struct {
		options        []durable.Option
		fired, skipped int64
	}{
		"default": {nil, 1, 2},
		"skip":    {options(durable.Overlap("skip")), 1, 2},
		"allow":   {options(durable.Overlap("allow")), 3, 0},
	}
	for name, want := range cases {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
				p := newProgram(c)
				slow := func(ctx context.Context) (any, error) { return nil, durable.Sleep(ctx, "work", time.Hour) }
				p.job(slow, append(want.options, durable.Cron("@every 10s", "UTC"))...)
				defer p.start("")()

				var fired, skipped int64
				c.Eventually("three times of the schedule", func() error {
					schedule, err := c.Admin.Schedule(t.Context(), "default", "job:x")
					if err != nil {
						return err
					}
					if schedule.Counts != nil {
						fired, skipped = schedule.Counts.Fired, schedule.Counts.Skipped
					}
					if fired+skipped < 3 {
						return fmt.Errorf("only %d times have passed", fired+skipped)
					}
					return nil
				})
				if fired != want.fired || skipped != want.skipped {
					t.Errorf("%d times fired and %d were skipped, want %d and %d", fired, skipped, want.fired, want.skipped)
				}
			})
		})
	}
}
