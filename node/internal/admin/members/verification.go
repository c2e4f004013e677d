package members

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// VerificationPeriod returns the state of the verification period, which each task shard has in its fence.
func (n *Members) VerificationPeriod(ctx context.Context) (api.VerificationPeriod, error) {
	var latest int64 // of the shards in which nobody has ended it
	var anyEnded bool
	for shard := uint32(1); shard < n.Shards(); shard++ {
		f, err := route.QueryLeader(ctx, n.Router, shard, route.MethodFence, shard, n.fenceHere)
		if err != nil {
			return api.VerificationPeriod{}, err
		}
		if expiry, ended := f.VerificationPeriod(); ended {
			anyEnded = true
		} else {
			latest = max(latest, expiry)
		}
	}
	switch {
	case latest > n.LedgerMillis():
		return api.VerificationPeriod{State: api.VerificationActive, ExpiresAt: spec.TimeOf(latest)}, nil
	case latest != 0:
		return api.VerificationPeriod{State: api.VerificationExpired, ExpiresAt: spec.TimeOf(latest)}, nil
	case anyEnded:
		return api.VerificationPeriod{State: api.VerificationEnded}, nil
	}
	return api.VerificationPeriod{State: api.VerificationNone}, nil
}

// EndVerificationPeriod ends the period in every task shard. It is safe to repeat.
func (n *Members) EndVerificationPeriod(ctx context.Context) (out api.VerificationPeriod, _ error) {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return out, e
	}
	if err := n.RequireFormat(ctx, ledger.Format9, "ending the verification period"); err != nil {
		return out, err
	}
	shards := n.Shards()
	for shard := uint32(1); shard < shards; shard++ {
		if err := n.endPeriodIn(ctx, shard, by); err != nil {
			return out, err
		}
	}
	// A shard that is placed from now on inherits the end. One that was placed meanwhile may have an older fence.
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return out, err
	}
	var g control.Growth
	n.Control.View(func(c *control.Control) { g = c.Growth() })
	if g.Target >= shards {
		return out, problem.NotThereYet.Errorf("the period has ended in the existing shards, but the cluster is adding shards").
			WithHint("repeat the request when `quorate cluster growth` shows that they exist")
	}
	return n.VerificationPeriod(ctx)
}

func (n *Members) endPeriodIn(ctx context.Context, shard uint32, by string) error {
	f, err := route.QueryLeader(ctx, n.Router, shard, route.MethodFence, shard, n.fenceHere)
	if err != nil {
		return err
	}
	refused := func(o ledger.Outcome) *api.Error {
		return problem.RefusedChange(o).WithHint("check `quorate doctor` for a new loss of history, then repeat the request")
	}
	for {
		o, err := n.Commit(ctx, shard, &task.EndVerificationPeriod{LostUntilMillis: f.LostUntilMillis, By: by}, refused)
		if err != nil || o.Replayed {
			return err
		}
	}
}
