//go:build integration

package clustertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// watchSubmits subscribes to the cluster's events. await waits for a task's submit event.
func watchSubmits(ctx context.Context, t *testing.T, c *client.Client) (await func(id string)) {
	seen, ended := make(chan string, 64), make(chan error, 1)
	go func() {
		ended <- c.Events(ctx, "start", func(ev api.Event) error {
			if ev.Record.Verb == "submit" {
				seen <- ev.Record.TaskID
			}
			return nil
		})
	}()
	return func(id string) {
		t.Helper()
		for {
			select {
			case got := <-seen:
				if got == id {
					return
				}
			case err := <-ended:
				t.Fatalf("events ended, without %s: %v", id, err)
			}
		}
	}
}

// A client that is configured with one node fails over to the others. It discovers them through any
// kind of request.
func TestClientFailsOver(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Advance(5 * time.Second) // the nodes publish their API addresses
		lost := c.Nodes[0]
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		spec := func(key string) api.TaskSpec { return api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: key} }

		caller := c.ClientOf(lost)
		v, err := caller.Submit(ctx, spec("called"))
		if err != nil {
			t.Fatal(err)
		}
		s := c.ClientOf(lost).Submitter()
		defer s.Close()
		if _, err := s.Submit(ctx, []api.TaskSpec{spec("streamed")}); err != nil {
			t.Fatal(err)
		}
		performed := make(chan string, 8)
		actor := c.ClientOf(lost)
		act := func(key string) error {
			_, err := actor.Action(ctx, api.ActionRequest{TaskSpec: spec(key), AgentID: "a"}, func(context.Context, api.ActionVerdict) (any, error) {
				performed <- key
				return key, nil
			})
			return err
		}
		if err := act("acted"); err != nil {
			t.Fatal(err)
		}
		await := watchSubmits(ctx, t, c.ClientOf(lost))
		await(v.TaskID)

		lost.Stop()
		if again, err := caller.Submit(ctx, spec("called")); err != nil || again.TaskID != v.TaskID {
			t.Errorf("a call: %+v, %v", again, err)
		}
		list, err := s.Submit(ctx, []api.TaskSpec{spec("streamed later")})
		if err != nil || list[0].Error != nil {
			t.Fatalf("a stream of submits: %+v, %v", list, err)
		}
		await(list[0].TaskID)
		if err := act("acted later"); err != nil || len(performed) != 2 {
			t.Errorf("an action: performed %d, %v", len(performed), err)
		}
		done := c.StartWorker(caller, client.WorkConfig{Manifest: nodetest.Manifest("w", 4, "do:it"), Handler: func(context.Context, *client.Task) (any, error) { return "done", nil }})
		if task, err := caller.Wait(ctx, v.TaskID); err != nil || task.State != "completed" {
			t.Errorf("a wait, and work: %s, %v", task.State, err)
		}
		if err := done(); err != nil {
			t.Error(err)
		}
	})
}
