//go:build integration

package clustertest_test

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestLockHoldsWhileItsFirstStepIsRetried(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		var mu sync.Mutex
		var callers []string
		recovers := time.Now().Add(45 * time.Second)
		p.job(func(ctx context.Context) (any, error) {
			return nil, locked(ctx, "x", func() error {
				return nodetest.Err(durable.Do(ctx, "write", func(context.Context) (any, error) {
					mu.Lock()
					defer mu.Unlock()
					callers = append(callers, durable.Current(ctx).ID)
					if time.Now().Before(recovers) {
						return nil, client.Outage(io.EOF)
					}
					return nil, nil
				}))
			})
		})
		p.start("")
		ids := []string{c.Submit(job), c.Submit(job)}
		c.Advance(time.Until(recovers))
		for _, id := range ids {
			c.AwaitState(id, "completed")
		}
		mu.Lock()
		defer mu.Unlock()
		if turns := slices.Compact(callers); len(turns) != len(ids) {
			t.Errorf("the lock had the holders %v, want each task once", turns)
		}
	})
}
