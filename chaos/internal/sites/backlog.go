package sites

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/node/api"
)

// maxEarlyCommands allows for an outdated announcement of a queue, by which the hub merges the queues of its leaders.
// An origin with one shard, such as a site, needs no such allowance.
const maxEarlyCommands = 1

// orderedBacklog checks that the copies of a backlog are queued in its order, even if the hub rebalances its leaders
// meanwhile.
func orderedBacklog(t *trial) {
	t.hub.stable.RLock()
	defer t.hub.stable.RUnlock()
	maxEarly := maxEarlyCommands
	if t.hub.cfg.Shards == 1 {
		maxEarly = 0
	}
	commands, uploads := drainBacklog(t)
	t.do("compare the order", func(ctx context.Context) error {
		return errors.Join(expectOrder(ctx, t.site.atSite, commands, maxEarly), expectOrder(ctx, t.site.atHub, uploads, 0))
	})
	if t.err == nil {
		t.note = "the oldest tasks were copied first"
	}
}

// drainBacklog submits several batches in each direction while the link is down, and waits until they have ended.
// It returns the keys of the tasks whose order is known, oldest first.
func drainBacklog(t *trial) (commands, uploads []string) {
	const (
		tasks   = 20
		spacing = 200 * time.Millisecond // more than one task can overtake another
	)
	s := t.site
	s.link.Kill()
	l := t.submit(s)
	for i := range tasks {
		effects := i % 2
		commands = append(commands, t.add(l, down(1-effects, effects))...)
		uploads = append(uploads, t.add(l, up(1-effects, effects))...)
		t.pause(spacing)
	}
	t.add(l, up(sized(t, 1000, 100), 0))
	t.do("start the link", s.restartLink)
	t.work(l)
	t.finish(l)
	return commands, uploads
}

// expectOrder returns an error if more than maxEarly copies were created before that of an earlier key.
// The copies share a shard, whose IDs sort by time.
func expectOrder(ctx context.Context, at *crossing.End, keys []string, maxEarly int) error {
	var newest string
	var early []string
	for _, key := range keys {
		page, err := at.Client.Tasks(ctx, api.TaskFilter{FleetID: at.Fleet, IdempotencyKey: key})
		if err != nil {
			return err
		}
		if len(page.Tasks) != 1 {
			return fmt.Errorf("%s has %d copies in fleet %s, want one", key, len(page.Tasks), at.Fleet)
		}
		id := page.Tasks[0].TaskID
		if id < newest {
			early = append(early, key)
		}
		newest = max(newest, id)
	}
	if len(early) > maxEarly {
		return fmt.Errorf("in fleet %s, the copies of %v have overtaken older ones; at most %d may", at.Fleet, early, maxEarly)
	}
	return nil
}

// largePayload uploads a task that takes longer than a request's timeout. A critical one must pass it.
func largePayload(t *trial) {
	const bytesPerSecond, inputBytes = 8000, 240_000
	s := t.site
	t.hub.stable.RLock()
	defer t.hub.stable.RUnlock()
	t.do("start a link that has not measured the line", s.restartLink)
	t.work(t.copied(s, up(1, 0)))
	t.hub.count("thin", 1)
	defer t.hub.network.Throttle(s.name, bytesPerSecond)()
	began := time.Now()
	large := t.submit(s, crossing.Batch{Direction: crossing.Up, Ordinary: 1, InputBytes: inputBytes})
	t.pause(3 * time.Second)
	t.work(t.copied(s, crossing.Batch{Direction: crossing.Up, Ordinary: 1, Priority: "critical"}))
	if t.err == nil && large.Copied(t.ctx) == nil {
		t.err = errors.New("the critical upload waited for the large one")
	}
	t.await("the large upload has crossed", large.Copied)
	t.note = fmt.Sprintf("%d KB crossed in %.0f s, after a critical upload", inputBytes/1000, time.Since(began).Seconds())
	t.work(large)
}
