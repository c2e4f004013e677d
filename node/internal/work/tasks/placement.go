package tasks

// A node chooses a task's shard from its own view of the cluster, so the shard may reject the task: it is full, or the
// task's idempotency key has moved to a newer shard. The task's ID and the rules' decision name that shard, so the task
// is admitted again in another round. relocate decides where it goes:
//
//	Rejection  Task                           Next round
//	key moved  any                            the key's new owner
//	full       no key, affinity or parent     a shard with space
//	full       key that this node generated   a shard with space, under a spare key (spare_keys.go)
//	full       key that an SDK generated      none; the verdict offers a spare key
//	full       any other, or in an envelope   none
//
// Invariants:
//   - A task enters another round only if its shard has certainly not stored it. Nothing deduplicates a keyless task
//     across shards, so an unknown outcome is final.
//   - A key goes only to its owner, and only the party that generated a key replaces it. Keys thus stay unique.
//   - Each round keeps the order of the request, and a task's verdict is that of its last round.
//   - A task tries at most as many shards for space as there are, and each of its keys is rerouted a limited number
//     of times.
//   - A request without such rejections takes one round, and placement allocates nothing for it.

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// placement is the state of one submit call.
type placement struct {
	tasks    *Tasks
	given    []api.TaskSpec // as the caller sent them, without the keys that this node has generated
	envelope Envelope
	keyless  uint32 // the shard for tasks that can live in any
	verdicts []api.SubmitVerdict
}

// unplacedTask is a task that a shard has rejected, and that another shard may accept.
type unplacedTask struct {
	index     int // in the request
	spec      api.TaskSpec
	reroutes  int // times that it has followed its present key
	overflows int // times that it has left a full shard
}

// place submits the completed tasks until each has its final verdict.
func (p *placement) place(ctx context.Context, completed []api.TaskSpec) (err error) {
	p.verdicts, err = p.tasks.submitRound(ctx, completed, p.keyless, p.envelope)
	var round []unplacedTask
	for i := range p.verdicts {
		if e := p.verdicts[i].Error; problem.IsKeyMoved(e) || route.LacksSpace(e) {
			round = append(round, unplacedTask{index: i, spec: completed[i]})
		}
	}
	for len(round) > 0 {
		round = p.relocate(ctx, round)
		if len(round) == 0 || !p.resubmit(ctx, round) {
			break
		}
	}
	return err
}

// relocate reads the verdicts of a round, and returns the tasks of the next one.
func (p *placement) relocate(ctx context.Context, round []unplacedTask) (next []unplacedTask) {
	leaving := map[uint32][]unplacedTask{}
	for _, t := range round {
		if problem.IsKeyMoved(p.verdicts[t.index].Error) && t.reroutes <= keyowner.MaxReroutes {
			t.reroutes++
			next = append(next, t)
		} else if full, ok := p.shardToLeave(&t); ok {
			p.tasks.markFull(full) // before any destination is chosen
			leaving[full] = append(leaving[full], t)
		}
	}
	for full, rejected := range leaving {
		next = append(next, p.overflow(ctx, full, rejected)...)
	}
	slices.SortFunc(next, func(a, b unplacedTask) int { return cmp.Compare(a.index, b.index) })
	return next
}

// shardToLeave returns the shard that has no space for a task, if the task is not bound to that shard.
func (p *placement) shardToLeave(t *unplacedTask) (shard uint32, ok bool) {
	e := p.verdicts[t.index].Error
	if !route.LacksSpace(e) || p.envelope != nil || t.overflows >= int(p.tasks.OpenTaskShards())-1 {
		return 0, false
	}
	if t.spec.IdempotencyKey == "" {
		return p.keyless, t.spec.Affinity == "" && t.spec.ParentTaskID == ""
	}
	id, err := ledger.ParseTaskID(e.Task)
	return id.Shard(), err == nil && strings.HasPrefix(t.spec.IdempotencyKey, generatedKeyPrefix)
}

// overflow directs the tasks that a full shard has rejected to a shard with space. It returns those that this node may
// submit again.
func (p *placement) overflow(ctx context.Context, full uint32, rejected []unplacedTask) (next []unplacedTask) {
	spare := p.tasks.anyShard()
	if !p.tasks.takesTasks(spare) {
		return nil
	}
	spareKey := p.tasks.spareKeys(ctx, full, spare)
	for _, t := range rejected {
		if t.spec.IdempotencyKey == "" {
			p.keyless = spare
		} else {
			offer := *p.verdicts[t.index].Error // verdicts may share an error
			offer.SpareKey = spareKey(&t.spec)
			p.verdicts[t.index].Error = &offer
			if offer.SpareKey == "" || p.given[t.index].IdempotencyKey != "" {
				continue
			}
			t.spec.IdempotencyKey = offer.SpareKey
			t.reroutes = 0
		}
		t.overflows++
		next = append(next, t)
	}
	return next
}

// resubmit runs another round, and replaces the verdicts of its tasks. If it returns false, the rejections stand.
func (p *placement) resubmit(ctx context.Context, round []unplacedTask) bool {
	specs := make([]api.TaskSpec, len(round))
	replicaLags := false
	for i := range round {
		specs[i] = round[i].spec
		replicaLags = replicaLags || round[i].reroutes > 1
	}
	if replicaLags && !p.tasks.Pause(ctx, nil) {
		return false
	}
	var envelope Envelope
	if outer := p.envelope; outer != nil {
		envelope = func(i int, task ledger.Command) ledger.Command { return outer(round[i].index, task) }
	}
	verdicts, err := p.tasks.submitRound(ctx, specs, p.keyless, envelope)
	for i, v := range verdicts {
		p.verdicts[round[i].index] = v
	}
	return err == nil
}
