package jobs

import (
	"context"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

const (
	slots     = 2 // of an agent with a concurrency limit
	maxLeases = 3 // of one poll
	pollWait  = 4 * time.Second
)

// porters hand tasks to each other.
var porters = [2]api.Manifest{manifest("porter-0", box), manifest("porter-1", box)}

func manifest(agent, target string) api.Manifest {
	return api.Manifest{AgentID: agent, Capabilities: []api.Capability{{Action: action, Target: target}}}
}

func (l *Load) startPollers(ctx context.Context) {
	limited := manifest("porter-limited", crate)
	if l.OneIn(2) {
		limited.MaxTasks = slots
	} else {
		limited.Capabilities[0].MaxConcurrent = slots
	}
	dedicated := manifest("porter-dedicated", box)
	dedicated.FleetID = depot
	dedicated.Dedicated = true
	for _, agent := range []api.Manifest{porters[0], porters[1], limited, dedicated} {
		l.workers.Go(func() { l.poll(ctx, agent) })
	}
}

// poll leases tasks until ctx ends, and performs each in a goroutine of its own.
func (l *Load) poll(ctx context.Context, agent api.Manifest) {
	for ctx.Err() == nil {
		var response api.Leases
		limit := 1 + l.Draw(maxLeases)
		sent := time.Now()
		if l.Poll(ctx, l.AnyNode(), agent, limit, pollWait, &response) != nil {
			continue
		}
		for i, task := range response.Tasks {
			h := l.hold(agent, task, promised(task, sent))
			l.require(ruleSlots, i < limit, h.job, "%s asked for %d tasks and got %d", agent.AgentID, limit, len(response.Tasks))
			l.workers.Go(func() { h.run(ctx, l.Draw(plans)) })
		}
	}
}

// promised returns the times of a lease whose response has just arrived.
func promised(task api.Lease, sent time.Time) *lease {
	duration := caller.Seconds(task.LeaseSeconds)
	until := promise.PromisedEnd(sent, time.Now(), duration, task.ExpiresAt)
	return &lease{began: until.Add(-duration), until: until}
}

// hold completes and records a lease that has just arrived, and returns its holder.
func (l *Load) hold(agent api.Manifest, task api.Lease, granted *lease) *holder {
	l.mu.Lock()
	defer l.mu.Unlock()
	j := l.byKey[task.IdempotencyKey]
	if j == nil {
		j = &job{spec: api.TaskSpec{IdempotencyKey: task.TaskID}} // of another workload, which breaks the rule below
	}
	granted.agent = agent.AgentID
	granted.epoch = task.Epoch
	granted.attempt = task.Attempt
	granted.limit = max(agent.MaxTasks, agent.Capabilities[0].MaxConcurrent)
	granted.committed = j.spec.AttemptTimeoutSeconds > 0 || granted.sender != nil
	granted.received = time.Now()
	j.leases = append(j.leases, granted)
	capable := j.spec.Target == agent.Capabilities[0].Target
	serves := !agent.Dedicated || j.spec.FleetID == agent.FleetID
	l.model.require(ruleRouting, capable && serves && string(task.Input) == string(j.spec.Input), j,
		"%s got a task for %s:%s in the fleet %q, with the input %s", agent.AgentID, task.Action, task.Target, j.spec.FleetID, task.Input)
	return &holder{load: l, sender: l.Caller, job: j, lease: granted, taskID: task.TaskID, duration: caller.Seconds(task.LeaseSeconds)}
}
