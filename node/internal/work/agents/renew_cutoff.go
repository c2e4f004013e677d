package agents

// One slow shard must not delay the response to a batch of renewals until the leases in the other shards expire. A
// batch therefore gives up on a shard without a leader once no renewal has been answered for a while. A shard whose leader
// responds gets longer, because the renewal of an effect waits for its disks; see promise.go.

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
)

const (
	minRenewalWait    = 250 * time.Millisecond // on a LAN
	renewalWaitFactor = 3                      // times the duration of the first answer, for a slow link or host
	leaderProbeDelay  = minRenewalWait / 4     // a faster batch sends no probe

	// A slow leader gets one part in this many of the shortest lease that the batch has renewed, up to maxSlowLeaderWait.
	slowLeaderLeaseParts = 4
	maxSlowLeaderWait    = 5 * time.Second
)

// renewalCutoff cancels the open renewals of one batch.
type renewalCutoff struct {
	router *route.Router
	began  time.Time
	shards map[uint32]context.Context // belongs to the request's goroutine
	probes contain.Group

	batch, leaderless           context.Context // the first ends all renewals, the second those whose leader is silent
	cancel                      context.CancelFunc
	batchTimer, leaderlessTimer *time.Timer

	mu             sync.Mutex    // guards the fields below
	wait           time.Duration // after each answer; 0 before the first
	slowLeaderWait time.Duration // after began
}

func newRenewalCutoff(ctx context.Context, r *route.Router) *renewalCutoff {
	batch, cancel := context.WithCancel(ctx)
	leaderless, cancelLeaderless := context.WithCancel(batch)
	return &renewalCutoff{router: r, began: time.Now(), shards: map[uint32]context.Context{}, slowLeaderWait: maxSlowLeaderWait,
		batch: batch, cancel: cancel, batchTimer: time.AfterFunc(ops.MaxWait, cancel),
		leaderless: leaderless, leaderlessTimer: time.AfterFunc(ops.MaxWait, cancelLeaderless)}
}

// contextFor returns the context for a task's renewal.
func (c *renewalCutoff) contextFor(taskID string) context.Context {
	id, err := ledger.ParseTaskID(taskID)
	if err != nil || id.Shard() >= c.router.Shards() {
		return c.leaderless
	}
	if c.shards[id.Shard()] == nil {
		ctx, cancel := context.WithCancel(c.batch)
		c.shards[id.Shard()] = ctx
		c.probes.Go(func() {
			defer cancel()
			if c.leaderResponds(id.Shard()) {
				<-c.batch.Done()
			}
			<-c.leaderless.Done()
		})
	}
	return c.shards[id.Shard()]
}

// leaderResponds reports whether a shard's leader confirms its quorum in time, which needs no disk.
func (c *renewalCutoff) leaderResponds(shard uint32) bool {
	select {
	case <-c.leaderless.Done():
		return false
	case <-time.After(leaderProbeDelay):
	}
	_, err := route.QueryLeader(c.leaderless, c.router, shard, route.MethodHead, route.ShardRequest{Shard: shard, Barrier: true}, c.router.LocalReadIndex)
	return err == nil
}

// answered restarts the wait after a leader's answer. expires is zero for a rejection.
func (c *renewalCutoff) answered(expires time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	elapsed := time.Since(c.began)
	if c.wait == 0 {
		c.wait = max(c.router.PeerTimeout(minRenewalWait), renewalWaitFactor*elapsed)
	}
	if !expires.IsZero() {
		c.slowLeaderWait = min(c.slowLeaderWait, expires.Sub(c.router.Cfg.Clock.Now())/slowLeaderLeaseParts)
	}
	c.leaderlessTimer.Reset(c.wait)
	c.batchTimer.Reset(max(c.wait, c.slowLeaderWait-elapsed))
}

// stop releases the timers, and waits for the probes.
func (c *renewalCutoff) stop() {
	c.batchTimer.Stop()
	c.leaderlessTimer.Stop()
	c.cancel()
	c.probes.Wait()
}
