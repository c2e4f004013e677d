package keyed

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A cancelled run may need some time to end, and so may its children.
const (
	cancelWait = 3 * time.Second // then the caller must repeat the deletion
	cancelPoll = 100 * time.Millisecond
)

// Delete deletes a key. Repeating an erasure finishes the work of one that failed.
func (s *Service) Delete(ctx context.Context, in api.KeyedDelete) (out api.KeyedDeleted, err error) {
	in.By = ops.Actor(ctx, in.By)
	in.Reason = spec.SanitizeText(in.Reason)
	if e := spec.CheckBy(in.By); e != nil {
		return out, e
	}
	if in.Cancel {
		if err := s.router.RequireFormat(ctx, ledger.Format6, "cancelling the messages of a key"); err != nil {
			return out, err
		}
	}
	err = s.atOwner(ctx, api.KeyRef{FleetID: in.FleetID, Capability: in.Capability, Key: in.Key}, func(q query) (err error) {
		if in.Cancel || in.Erase && s.hasFormat6() {
			if out.Cancelled, err = s.cancelWork(ctx, q, &in); err != nil {
				return err
			}
		}
		for end := time.Now().Add(cancelWait); ; time.Sleep(cancelPoll) {
			deleted, err := s.deleteIdle(ctx, q, &in)
			out.Deleted = out.Deleted || deleted
			if out.Cancelled == 0 || !isUnfinished(err) || time.Now().After(end) {
				return err
			}
		}
	})
	return out, err
}

func (s *Service) hasFormat6() bool { return s.router.FormatOf(spec.ControlShard) >= ledger.Format6 }

func isUnfinished(err error) bool {
	e := problem.FromOrNil(err)
	return e != nil && (e.Code == "key_busy" || e.Code == "bad_state")
}

// cancelWork cancels the messages and runs that a key has now, and returns their number.
func (s *Service) cancelWork(ctx context.Context, q query, in *api.KeyedDelete) (int, error) {
	q.Part = partWork
	work, err := s.read(ctx, q)
	if err != nil {
		return 0, err
	}
	reason := cmp.Or(in.Reason, "its key is being deleted")
	var cmds []ledger.Command
	for _, id := range work.Messages {
		cmds = append(cmds, &task.KeyCancel{Key: q.Key.Hash(), Message: id, By: in.By, Reason: reason})
	}
	for _, id := range work.Runs {
		cmds = append(cmds, &task.Cancel{ID: id, By: in.By, Reason: reason})
	}
	return s.tasks.CommitCancellations(ctx, q.Shard, cmds)
}

// deleteIdle deletes or erases a key without an open run, and reports whether it existed.
func (s *Service) deleteIdle(ctx context.Context, q query, in *api.KeyedDelete) (deleted bool, _ error) {
	before, err := s.read(ctx, q)
	if err != nil || before.Revision == 0 && !in.Erase {
		return false, err
	}
	c := &task.KeyDelete{KeyRef: q.Key, By: in.By, Erase: in.Erase, AsOf: before.Revision}
	var command ledger.Command = c
	if in.Reason != "" && s.hasFormat6() {
		command = &task.KeyDeleteForReason{Delete: *c, Reason: in.Reason}
	}
	o, err := s.router.Commit(ctx, q.Shard, command, problem.RefusedKeyed)
	deleted = err == nil && !o.Replayed
	if err != nil || !in.Erase {
		return deleted, err
	}
	reason := "with its key"
	if in.Reason != "" {
		reason += "; " + in.Reason
	}
	ctx = ops.WithActor(ctx, in.By)
	purgeErr := s.purgeFormerOwners(ctx, c, q.Shard)
	err = s.eraseRuns(ctx, q, reason)
	if err != nil && problem.From(err).Code == "key_state_remains" { // perhaps a message in a run that was erased later
		err = s.eraseRuns(ctx, q, reason)
	}
	return deleted, cmp.Or(purgeErr, err)
}

// purgeFormerOwners sends an erasure to the shards that have passed the key on, whose files may have an earlier state.
func (s *Service) purgeFormerOwners(ctx context.Context, c *task.KeyDelete, owner uint32) error {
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
func (s *Service) eraseRuns(ctx context.Context, q query, reason string) (failure error) {
	q.Part = partRuns
	for {
		page, err := s.read(ctx, q)
		if err != nil {
			return err
		}
		for _, run := range page.Runs {
			_, err := s.tasks.Erase(ctx, run.String(), reason)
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
		if page.NextRuns == (task.KeyMessageID{}) {
			return failure
		}
		q.Message = page.NextRuns
	}
}
