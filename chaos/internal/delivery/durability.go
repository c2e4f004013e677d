package delivery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/node/api"
)

// A response that precedes its fsync loses data only if a crash follows within milliseconds. The probe needs no such
// coincidence. It prepares tasks at each stage, waits until no log can be synced, and then sends their next requests.

const (
	prober      = "prober"
	probeAction = "weigh"
	probeLease  = 10 * time.Minute
	// probeTimeout is long enough to get the response of a node that has given up waiting for a commit.
	probeTimeout = 30 * time.Second
)

var levels = []string{bestEffort, atLeastOnce, exactlyOnce}

// LogsStalled states that no node can fsync its log from now until the given time.
func (l *Load) LogsStalled(until time.Time) {
	select {
	case l.stalls <- until:
	default: // the probe is not prepared
	}
}

// probe is one round of requests.
type probe struct {
	load     *Load
	name     string
	tasks    []string
	requests []probeRequest
}

// probeRequest is a request that needs a new log entry. Its function sends it once.
type probeRequest struct {
	rule, what string
	send       func(context.Context) error
}

// probeDurability runs a probe for each stall, until Finish.
func (l *Load) probeDurability(ctx context.Context) {
	for round := 0; l.active.Err() == nil; round++ {
		p := &probe{load: l, name: fmt.Sprint("probe-", round)}
		if err := p.prepare(ctx); err != nil { // a fault has lost a lease or a task
			caller.Sleep(l.active, caller.RequestTimeout)
		} else {
			select {
			case until := <-l.stalls:
				p.send(ctx, until)
			case <-l.active.Done():
			}
		}
		p.cleanUp(ctx)
	}
}

func (p *probe) spec(name, level string) api.TaskSpec {
	spec := api.TaskSpec{Action: probeAction, Target: target, Guarantee: level, IdempotencyKey: p.name + "-" + name, LeaseSeconds: probeLease.Seconds()}
	if level == exactlyOnce {
		spec.Verify = hook(verifyAction)
	}
	return spec
}

// submit creates a task that cleanUp cancels.
func (p *probe) submit(ctx context.Context, spec api.TaskSpec) (id string, err error) {
	var verdict api.SubmitVerdict
	if err := post(ctx, p.load.admin, "/v1/tasks", spec, &verdict); err != nil {
		return "", err
	}
	p.tasks = append(p.tasks, verdict.TaskID)
	return verdict.TaskID, nil
}

// enqueue creates a task that is ready.
func (p *probe) enqueue(ctx context.Context, name, level string) (id string, err error) {
	id, err = p.submit(ctx, p.spec(name, level))
	if err != nil || level != exactlyOnce {
		return id, err
	}
	return id, post(ctx, p.load.person, "/v1/tasks/"+id+"/approve", api.Judgement{By: approver}, nil)
}

// take polls once, and fails unless it gets the given task.
func (p *probe) take(ctx context.Context, id string) (epoch uint64, err error) {
	leases, err := p.load.poll(ctx, prober, pollWait)
	for _, lease := range leases {
		if lease.TaskID == id {
			return lease.Epoch, nil
		}
	}
	return 0, errors.Join(err, fmt.Errorf("the poll did not return the task %s", id))
}

func (p *probe) addPost(rule, what string, as *caller.Caller, path string, in any) {
	send := func(ctx context.Context) error { return as.AnyDirect().Do(ctx, http.MethodPost, path, in, nil) }
	p.requests = append(p.requests, probeRequest{rule, what, send})
}

// addSettlement completes a task through the route for batches, whose response has an error for each item.
func (p *probe) addSettlement(what, id string, epoch uint64) {
	send := func(ctx context.Context) error {
		verdicts, err := p.load.admin.AnyDirect().Settle(ctx, prober, []api.Settlement{{TaskID: id, Epoch: epoch, Verdict: api.VerdictComplete}})
		if err == nil && verdicts[0].Error != nil {
			return verdicts[0].Error
		}
		return err
	}
	p.requests = append(p.requests, probeRequest{ruleDurableCompletion, what, send})
}

// prepare creates the tasks that the requests need.
func (p *probe) prepare(ctx context.Context) error {
	p.load.register(ctx, prober, probeAction)
	for _, level := range []string{atLeastOnce, exactlyOnce} {
		id, err := p.enqueue(ctx, "held-"+level, level)
		if err != nil {
			return err
		}
		epoch, err := p.take(ctx, id)
		if err != nil {
			return err
		}
		p.addPost(ruleDurableCompletion, "the completion of "+level, p.load.admin, "/v1/tasks/"+id+"/complete", api.Claim{AgentID: prober, Epoch: epoch})
		p.addSettlement("the settlement of "+level, id, epoch)
	}
	unapproved, err := p.submit(ctx, p.spec("unapproved", exactlyOnce))
	if err != nil {
		return err
	}
	p.addPost(ruleDurableApproval, "an approval", p.load.person, "/v1/tasks/"+unapproved+"/approve", api.Judgement{By: approver})
	for _, level := range levels {
		p.addPost(ruleDurableSubmit, "a submission of "+level, p.load.admin, "/v1/tasks", p.spec("new-"+level, level))
	}
	ready, err := p.enqueue(ctx, "ready", exactlyOnce)
	p.requests = append(p.requests, probeRequest{ruleDurableLease, "a lease", func(ctx context.Context) error {
		_, err := p.take(ctx, ready)
		return err
	}})
	return err
}

// send sends all requests at once. None may succeed before the end of the stall.
func (p *probe) send(ctx context.Context, stalledUntil time.Time) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var sending sync.WaitGroup
	defer sending.Wait()
	for _, r := range p.requests {
		sending.Go(func() {
			if r.send(ctx) != nil {
				return // a fault or a restore has interfered
			}
			p.load.checks.Checked(r.rule)
			if early := time.Until(stalledUntil); early > 0 {
				p.load.cfg.Report(r.rule, "%s: %s is acknowledged %v before any node can fsync it", p.name, r.what, early)
			}
		})
	}
}

// cleanUp ends all tasks of the probe.
func (p *probe) cleanUp(ctx context.Context) {
	for _, level := range levels {
		_, _ = p.submit(ctx, p.spec("new-"+level, level)) // finds the task, if send has created it
	}
	for _, id := range p.tasks {
		_ = post(ctx, p.load.admin, "/v1/tasks/"+id+"/cancel", struct{}{}, nil) // it may have ended, or a restore may have lost it
	}
}
