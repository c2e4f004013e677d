package route

import (
	"cmp"
	"context"
	"crypto/sha256"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/cutoff"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Cutoff returns, for each shard, the log index that limits a destructive request: the request may affect
// only objects created up to that index. The parameter subject identifies the request's target, so that
// idempotency keys of different targets do not collide. The cutoff is nil until the cluster has ledger format
// 3; the caller then proposes an unconditional command.
func (n *Router) Cutoff(ctx context.Context, subject string, shards ...uint32) (cutoff.Cutoff, error) {
	r, supported := cutoff.Of(ctx), n.FormatOf(spec.ControlShard) >= ledger.Format3
	if supported && r.Cutoff != "" {
		return parseCutoff(r.Cutoff, shards)
	}
	now, err := n.CurrentCutoff(ctx, shards)
	if err != nil {
		return nil, err
	}
	// Check after reading the indexes. If the client is still waiting now, it had not abandoned the
	// request when they were read.
	if ctx.Err() != nil || r.Abandoned != nil && r.Abandoned() {
		return nil, problem.RequestAbandoned.Errorf("the request was dropped because the caller had stopped waiting; it may have been a delayed duplicate")
	}
	switch {
	case !supported:
		return nil, nil
	case r.Key == "":
		return now, nil
	}
	key := sha256.Sum256(stable.Appendf(nil, "%q %q %q", api.CallerOf(ctx).Fleet, subject, r.Key))
	c := &control.CutoffPut{Key: [16]byte(key[:16]), Cutoff: now.String()}
	o, err := n.Commit(ctx, spec.ControlShard, c, problem.RefusedChange)
	if err != nil {
		return nil, err
	}
	return parseCutoff(o.Detail, shards)
}

func parseCutoff(s string, shards []uint32) (cutoff.Cutoff, error) {
	c, _ := cutoff.Parse(s)
	for _, shard := range shards {
		if _, ok := c[shard]; !ok {
			return nil, problem.BadParameter.Errorf("header %s: %.64q is not a cutoff for this request", api.CutoffHeader, s).
				WithHint("send the value returned by GET /v1/cutoff")
		}
	}
	return c, nil
}

// CurrentCutoff returns log indexes that cover every write acknowledged before the call,
// and none that starts after it returns.
func (n *Router) CurrentCutoff(ctx context.Context, shards []uint32) (cutoff.Cutoff, error) {
	heads, errs := make([]HeadResponse, len(shards)), make([]error, len(shards))
	var wg contain.Group
	for i, shard := range shards {
		wg.Go(func() {
			heads[i], errs[i] = QueryLeader(ctx, n, shard, MethodHead, ShardRequest{Shard: shard, Barrier: true}, n.LocalReadIndex)
		})
	}
	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		return nil, problem.From(err)
	}
	c := cutoff.Cutoff{}
	for i, shard := range shards {
		c[shard] = heads[i].Applied
	}
	return c, nil
}
