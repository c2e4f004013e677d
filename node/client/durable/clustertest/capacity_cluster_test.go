//go:build integration

package clustertest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestWorkerLeasesOnlyWithinItsCapacity(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		if _, err := durable.New(durable.Config{Client: c.Admin, OnlyURLs: true}); err == nil {
			t.Error("a setting that cannot apply to the client was accepted")
		}
		app, err := durable.New(durable.Config{Client: c.Admin})
		if err != nil {
			t.Fatal(err)
		}
		var capacity, started atomic.Int32
		durable.Task(app, "job:x", func(ctx context.Context, _ any) (any, error) {
			started.Add(1)
			ctx, cancel := context.WithTimeout(ctx, time.Hour) // keeps the lease, but frees the slot
			defer cancel()
			return durable.Signal[any](ctx, "never")
		})
		for range 3 {
			c.Submit(job)
		}
		c.Go(func(ctx context.Context) {
			_ = app.Run(ctx, durable.RunConfig{Drain: -1, Capacity: func() int { return int(capacity.Load()) }}) // ends with the test
		})
		for _, want := range []int32{0, 2} {
			capacity.Store(want)
			time.Sleep(10 * time.Second) // virtual time in which no further task may start
			if got := started.Load(); got != want {
				t.Errorf("%d tasks started with a capacity of %d", got, want)
			}
		}
	})
}
