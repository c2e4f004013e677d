package keyed

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Delete deletes an idle key. Repeating an erasure finishes the work of one that failed.
func (s *Service) Delete(ctx context.Context, in api.KeyedDelete) (out api.KeyedDeleted, err error) {
	by := ops.Actor(ctx, in.By)
	if e := spec.CheckBy(by); e != nil {
		return out, e
	}
	err = s.atOwner(ctx, api.KeyRef{FleetID: in.FleetID, Capability: in.Capability, Key: in.Key}, func(q query) error {
		before, err := s.read(ctx, q)
		if err != nil {
			return err
		}
		c := &ledger.KeyDelete{KeyRef: q.Key, By: by, Erase: in.Erase, AsOf: before.Revision}
		if c.AsOf == 0 && !c.Erase {
			return nil
		}
		o, err := s.router.Commit(ctx, q.Shard, c, problem.RefusedKeyed)
		out.Deleted = out.Deleted || err == nil && !o.Replayed
		if err != nil || !in.Erase {
			return err
		}
		purgeErr := s.purgeFormerOwners(ctx, c, q.Shard)
		err = s.eraseRuns(ops.WithActor(ctx, by), q)
		if err != nil && problem.From(err).Code == "key_state_remains" { // perhaps a message in a run that was erased later
			err = s.eraseRuns(ops.WithActor(ctx, by), q)
		}
		return cmp.Or(purgeErr, err)
	})
	return out, err
}

// purgeFormerOwners sends an erasure to the shards that have passed the key on, whose files may have an earlier state.
func (s *Service) purgeFormerOwners(ctx context.Context, c *ledger.KeyDelete, owner uint32) error {
	generations := s.router.Growth().Generations
	hash := c.Hash()
	for shard := generations.FirstOwner(c.Fleet, c.RoutingKey()); shard != owner; shard = generations.NextOwner(shard, &hash) {
		if _, err := s.router.Commit(ctx, shard, c, problem.RefusedKeyed); !moved(err) {
			return err
		}
	}
	return nil
}

// eraseRuns erases the retained runs of a key, which hold copies of its states and messages. A run that cannot be erased
// yet does not spare the others.
func (s *Service) eraseRuns(ctx context.Context, q query) (failure error) {
	q.Part = partRuns
	for {
		page, err := s.read(ctx, q)
		if err != nil {
			return err
		}
		for _, run := range page.Runs {
			_, err := s.tasks.Erase(ctx, run.String(), "with its key")
			switch e := problem.FromOrNil(err); {
			case e == nil || e.Code == "task_not_found":
			case e.Retry != api.RetryNo:
				return e
			case e.Code == "key_state_remains": // the run has sent a message to another key
				failure = e
			default:
				failure = e.WithHint("the key is deleted; repeat the erasure when that task has finished")
			}
		}
		if page.NextRuns == (ledger.KeyMessageID{}) {
			return failure
		}
		q.Message = page.NextRuns
	}
}
