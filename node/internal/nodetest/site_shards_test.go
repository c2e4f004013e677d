//go:build integration

package nodetest_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// These phases of the site simulation need task shards 1 and 2 to have different leaders. They precede the faults and the
// link, so the hub has its founders and its initial placement.

// submitOn submits a task to a shard of the hub.
func (s *siteSimulation) submitOn(shard uint32, spec api.TaskSpec) (id string) {
	for i := 0; ; i++ {
		spec.IdempotencyKey = fmt.Sprint(spec.Target, spec.Description, "-", i)
		if s.c.Nodes[0].Router().HomeShard(spec.FleetID, spec.IdempotencyKey) == shard {
			id = s.c.Submit(spec)
			if got := s.c.ShardOf(id); got != shard {
				s.t.Fatalf("the task %s is on shard %d, want %d", id, got, shard)
			}
			return id
		}
	}
}

// cancelAtHub cancels tasks in the given order.
func (s *siteSimulation) cancelAtHub(ids ...string) {
	for _, id := range ids {
		s.must(nodetest.Err(s.c.Admin.Cancel(s.t.Context(), id, "")))
	}
}

// leaseBehindCancelled queues three tasks, of which the first and the last share a shard, and cancels the first. Its handle
// stays in the queue. The seed picks the agent's node.
func (s *siteSimulation) leaseBehindCancelled(seed uint64) {
	const agent = "orderly"
	n := s.c.Nodes[seed%founders]
	n.MustRegister(agent, "local:queued")
	var ids []string
	for i, shard := range []uint32{1, 2, 1} {
		ids = append(ids, s.submitOn(shard, api.TaskSpec{FleetID: api.DefaultFleet, Action: "local", Target: "queued", Description: fmt.Sprint(i)}))
		s.pass(time.Second) // longer than an announcement takes, and than the lead of a node's own tasks
	}
	s.cancelAtHub(ids[0])
	s.pass(time.Second)
	for _, want := range ids[1:] {
		lease := n.MustLease(agent)
		s.expect("stale_order", "the next leased task", lease.TaskID, want)
		n.MustComplete(agent, lease, "true")
	}
}

// retainBesideUnreadableShard lets tasks of shard 1 expire while its leader cannot reach that of shard 2, which has their
// open relatives. Both shards keep a quorum through the third node.
func (s *siteSimulation) retainBesideUnreadableShard() {
	const (
		agent     = "batch"
		retention = time.Minute
	)
	ctx := s.t.Context()
	s.must(nodetest.Err(s.c.Admin.SetRetention(ctx, api.Retention{FleetID: api.DefaultFleet, TasksMillis: retention.Milliseconds(), KeysMillis: retention.Milliseconds()})))
	defer func() { s.must(s.c.Admin.RemoveRetention(ctx, api.DefaultFleet)) }()
	submit := func(shard uint32, target, session string, after ...string) string {
		return s.submitOn(shard, api.TaskSpec{FleetID: api.DefaultFleet, Action: "local", Target: target, SessionID: session, After: after})
	}
	dependency := submit(1, "dependency", "")
	defer s.cancelAtHub(submit(2, "dependent", "", dependency), submit(2, "open", "batch"))
	member := submit(1, "member", "batch")
	alone := submit(1, "alone", "")
	s.c.Register(agent, "local:dependency")
	s.c.Settle(agent, s.c.Lease(agent), api.Settlement{Verdict: api.VerdictComplete})
	s.cancelAtHub(member, alone) // the others have expired when the last one does
	s.pass(retention - 5*time.Second)

	first, second := s.c.Leader(1), s.c.Leader(2)
	third := s.c.Running(first, second)[0]
	isStored := func(ctx context.Context, id string) (bool, error) {
		task, err := third.Task(ctx, id, 0)
		if nodetest.Code(err) == "task_not_found" {
			return false, nil
		}
		return !task.Evicted, err
	}
	logf("%s and %s cannot reach each other", first.ID, second.ID)
	s.c.Cut(first.Host, second.Host)
	s.await("the deletion of a task without relatives", func(ctx context.Context) error {
		stored, err := isStored(ctx, alone)
		if err == nil && stored {
			return errors.New("it is still stored")
		}
		return err
	})
	s.c.Heal()
	s.await("the hub's recovery", func(context.Context) error { return s.settled() })
	for subject, id := range map[string]string{"the member of an open session": member, "the dependency of an open task": dependency} {
		stored, err := isStored(ctx, id)
		s.must(err)
		s.expect("unreadable_shard", subject+" is stored", stored, true)
	}
}
