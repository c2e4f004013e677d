package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

const (
	repeatAction   = "label" // no agent has it, so only the probe changes its tasks
	repeatInterval = 20 * time.Second
)

// repeatProbe sends each idempotent request of a client to one node, and then to another. If the route takes a batch,
// the repetition follows a new item.
type repeatProbe struct {
	load     *Load
	name     string
	restores int32    // of the load, at the probe's start
	tasks    []string // to cancel at the end
}

// receipt is the part of a response that a repetition must preserve.
type receipt struct {
	value string
	fresh bool // the response says that the request was no duplicate
}

// repeatable sends a request, alone or in a batch.
type repeatable func(ctx context.Context, node wire.Client, batched bool) (receipt, error)

// probeRepetitions runs one probe after another, until Finish.
func (l *Load) probeRepetitions(ctx context.Context) {
	for round := 0; caller.Sleep(l.active, repeatInterval/2+l.admin.UpTo(repeatInterval)); round++ {
		p := &repeatProbe{load: l, name: fmt.Sprint("label-", round), restores: l.restores.Load()}
		p.compare(ctx, "a declaration", p.declare)
		p.compare(ctx, "a keyed message", p.sendKeyed)
		if id := p.compare(ctx, "a submission", p.submit); id != "" {
			p.compare(ctx, "a signal", p.signal(id))
			p.compare(ctx, "a cancellation", p.cancel(id))
			p.compare(ctx, "a fork", p.fork(id))
		}
		p.cleanUp(ctx)
	}
}

// compare checks one request, and returns the value of its first receipt.
func (p *repeatProbe) compare(ctx context.Context, what string, request repeatable) string {
	l := p.load
	var first, again receipt
	node, err := sendAnywhere(ctx, l.admin, func(ctx context.Context, node wire.Client) (err error) {
		first, err = request(ctx, node, false)
		return err
	})
	if err == nil {
		err = sendElsewhere(ctx, l.admin, node, func(ctx context.Context, node wire.Client) (err error) {
			again, err = request(ctx, node, true)
			return err
		})
	}
	interrupted := ctx.Err() != nil || l.restores.Load() != p.restores
	if interrupted || errors.Is(err, errNoOtherNode) {
		return first.value
	}
	l.checks.Checked(ruleRepeatedRequest)
	same := first.value != "" && again == receipt{value: first.value}
	if err != nil || !same {
		l.cfg.Report(ruleRepeatedRequest, "%s: %s returns %+v, and its repetition %+v, %v", p.name, what, first, again, err)
	}
	return first.value
}

// batchOf returns the probe's own item, after another one if batched is set.
func batchOf[T any](batched bool, item func(name string) T) []T {
	if batched {
		return []T{item("other"), item("own")}
	}
	return []T{item("own")}
}

func (p *repeatProbe) spec(name string) api.TaskSpec {
	return api.TaskSpec{Action: repeatAction, Target: target, IdempotencyKey: p.name + "-" + name, Input: fmt.Appendf(nil, "%q", name)}
}

func (p *repeatProbe) submit(ctx context.Context, node wire.Client, batched bool) (r receipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, caller.RequestTimeout)
	defer cancel()
	verdicts, err := node.Submit(ctx, batchOf(batched, p.spec))
	for _, v := range verdicts {
		p.tasks = append(p.tasks, v.TaskID)
		r = receipt{v.TaskID, !v.Replayed}
		err = cmp.Or(err, errorOf(v.Error))
	}
	return r, err
}

// declare declares an effect that nobody approves.
func (p *repeatProbe) declare(ctx context.Context, node wire.Client, batched bool) (r receipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, caller.RequestTimeout)
	defer cancel()
	verdicts, err := node.Declare(ctx, batchOf(batched, func(name string) api.ActionRequest {
		request := api.ActionRequest{TaskSpec: p.spec("declared-" + name), AgentID: prober}
		request.Guarantee = exactlyOnce
		request.Verify = hook(verifyAction)
		return request
	}))
	for _, v := range verdicts {
		p.tasks = append(p.tasks, v.TaskID)
		r = receipt{v.TaskID, !v.Replayed}
		err = cmp.Or(err, errorOf(v.Error))
	}
	return r, err
}

func (p *repeatProbe) sendKeyed(ctx context.Context, node wire.Client, batched bool) (r receipt, err error) {
	messages := batchOf(batched, func(name string) api.KeyedSend {
		return api.KeyedSend{Task: api.TaskSpec{Action: repeatAction, Target: target}, Key: p.name, Name: "note", IdempotencyKey: name}
	})
	var response api.KeyedVerdicts
	err = poster("/v1/keyed/sends", api.KeyedBatch{Messages: messages}, &response)(ctx, node)
	for _, v := range response.Messages {
		r = receipt{v.Message, !v.Duplicate}
		err = cmp.Or(err, errorOf(v.Error))
	}
	return r, err
}

func (p *repeatProbe) signal(id string) repeatable {
	return func(ctx context.Context, node wire.Client, _ bool) (receipt, error) {
		var step api.Step
		err := poster("/v1/tasks/"+id+"/signals", api.SignalRequest{Name: "note", Key: p.name}, &step)(ctx, node)
		return receipt{value: step.Name}, err // the name has the signal's number
	}
}

func (p *repeatProbe) cancel(id string) repeatable {
	return func(ctx context.Context, node wire.Client, _ bool) (receipt, error) {
		var task api.Task
		err := poster("/v1/tasks/"+id+"/cancel", struct{}{}, &task)(ctx, node)
		return receipt{value: task.State}, err
	}
}

func (p *repeatProbe) fork(id string) repeatable {
	return func(ctx context.Context, node wire.Client, _ bool) (receipt, error) {
		var task api.Task
		err := poster("/v1/tasks/"+id+"/fork", api.ForkRequest{Key: p.name + "-fork"}, &task)(ctx, node)
		p.tasks = append(p.tasks, task.TaskID)
		return receipt{value: task.TaskID}, err
	}
}

// cleanUp ends the probe's tasks. It ignores errors, because a restore may have lost them.
func (p *repeatProbe) cleanUp(ctx context.Context) {
	key := api.KeyedDelete{Capability: repeatAction + ":" + target, Key: p.name, Cancel: true}
	_ = post(ctx, p.load.admin, "/v1/keyed/delete", key, nil)
	done := map[string]bool{"": true}
	for _, id := range p.tasks {
		if !done[id] {
			done[id] = true
			_ = post(ctx, p.load.admin, "/v1/tasks/"+id+"/cancel", struct{}{}, nil)
		}
	}
}
