package sites

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// pausedAtHub pauses commands that have crossed. None may start before the pause ends, even with a new link.
func pausedAtHub(t *trial) {
	s := t.site
	l := t.copied(s, down(3, 3))
	pause := api.Pause{FleetID: s.name}
	t.await("the fleet is paused", func(ctx context.Context) error {
		_, err := s.atHub.Client.PauseTasks(ctx, pause)
		return err
	})
	t.await("the pause has crossed", func(ctx context.Context) error {
		list, err := s.atSite.Client.Pauses(ctx)
		if err == nil && len(list.Pauses) == 0 {
			return errors.New("the site has no pause")
		}
		return err
	})
	t.work(l)
	t.do("kill the link", s.restartLink)
	t.pause(6 * time.Second)
	t.do("count the waiting copies", func(ctx context.Context) error {
		return expectTasks(ctx, s.atSite, api.TaskFilter{Target: t.name + "-0", States: []string{"ready"}}, 6)
	})
	t.await("the fleet is resumed", func(ctx context.Context) error {
		list, err := s.atHub.Client.Pauses(ctx)
		if slices.ContainsFunc(list.Pauses, func(p api.Pause) bool { return p.FleetID == s.name }) {
			_, err = s.atHub.Client.ResumeTasks(ctx, pause)
		}
		return err
	})
	t.note = "no copy started during the pause"
}

// failedUploads retries dead letters at the hub while their site is unreachable.
func failedUploads(t *trial) {
	const uploads = 5
	s := t.site
	var fixed atomic.Bool
	ctx, stop := context.WithCancel(t.ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		worker := api.Manifest{AgentID: t.name, FleetID: crossing.Pool, Dedicated: true, Capabilities: []api.Capability{{Action: "store", Target: t.name}}}
		handle := func(context.Context, *client.Task) (any, error) {
			if !fixed.Load() {
				return nil, errors.New("bad deploy")
			}
			return "stored", nil
		}
		_ = crossing.Retry(ctx, func() error { return s.atHub.Client.Work(ctx, worker, handle) }) // it ends with ctx
	}()
	t.cleanups = append(t.cleanups, stop, func() { <-ended })
	for i := range uploads {
		t.await("a sale is submitted", func(ctx context.Context) error {
			_, err := s.atSite.Client.Submit(ctx, api.TaskSpec{Action: "store", Target: t.name, IdempotencyKey: fmt.Sprint("sale-", i), RetryPolicy: &api.RetryPolicy{MaxRetries: new(1)}})
			return err
		})
	}
	dead := api.TaskFilter{FleetID: s.name, Target: t.name, DeadLetters: true}
	completed := api.TaskFilter{Target: t.name, States: []string{"completed"}}
	t.await("both clusters have dead letters", func(ctx context.Context) error {
		return errors.Join(expectTasks(ctx, s.atHub, dead, uploads), expectTasks(ctx, s.atSite, dead, uploads))
	})
	heal := t.silence(s)
	fixed.Store(true)
	t.await("the hub has retried them", func(ctx context.Context) error {
		_, err := s.atHub.Client.Bulk(ctx, dead, api.BulkRequest{Verb: api.BulkRetry}, nil)
		return errors.Join(err, expectTasks(ctx, s.atHub, completed, uploads))
	})
	heal()
	t.await("the originals have completed", func(ctx context.Context) error { return expectTasks(ctx, s.atSite, completed, uploads) })
	t.work(t.submit(s, up(1, 1)))
	t.note = fmt.Sprintf("%d uploads completed after a retry at the hub", uploads)
}

// expectTasks returns an error unless a filter selects that many tasks of an end's fleet.
func expectTasks(ctx context.Context, at *crossing.End, f api.TaskFilter, want int) error {
	f.FleetID = at.Fleet
	page, err := at.Client.Tasks(ctx, f)
	if err == nil && len(page.Tasks) != want {
		return fmt.Errorf("fleet %s has %d such tasks, want %d", at.Fleet, len(page.Tasks), want)
	}
	return err
}
