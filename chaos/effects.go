package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Actors perform exactly_once actions on an external counter that ignores keys and epochs. They
// crash at every step of the protocol while nodes also fail.
const (
	actors        = 3
	actorInterval = 100 * time.Millisecond
	actorActions  = 8 // concurrent actions per actor; limits load on slow machines
	actionLease   = 2 * time.Second
	// sureOfLease is how long after its request an actor trusts a go decision. A delayed decision
	// may already have expired.
	sureOfLease = actionLease / 2
	actionVerb  = "pay"
	actionOn    = "counter"
	seedActor   = seedWorker + workers
)

// resolutionMethods lists the key prefixes that select how an in-doubt action is resolved: by a verify task,
// by a human after an inconclusive verify task, or by a rollback.
var resolutionMethods = []string{"verify", "human", "undo"}

// Effect is a side effect outside the cluster.
type Effect struct {
	Key   string `json:"key"`
	Epoch uint64 `json:"epoch,omitempty"`
	Undo  bool   `json:"undo,omitempty"`
}

// happenedTo reports whether the effect for key has happened.
func (h *History) happenedTo(key string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.Effects, func(e Effect) bool { return e.Key == key && !e.Undo })
}

func (h *History) happened(e Effect) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Effects = append(h.Effects, e)
}

// actor performs one action. It simulates an agent process that restarts after each crash.
type actor struct {
	*load
	id       string
	key      string
	rng      *rand.Rand
	instance int
}

// act starts actions until begin is done, and runs them until drain is done. One in four uses a
// random actor's key, so that actors race.
func (l *load) act(begin, drain context.Context, n int) {
	rng := rand.New(rand.NewPCG(l.seed, seedActor+uint64(n)))
	var under sync.WaitGroup
	defer under.Wait()
	room := make(chan struct{}, actorActions)
	for i := 0; pause(begin, actorInterval); i++ {
		select {
		case room <- struct{}{}:
		case <-begin.Done():
			return
		}
		owner := n
		if rng.IntN(4) == 0 {
			owner = rng.IntN(actors)
		}
		a := &actor{load: l, id: fmt.Sprintf("actor%d-%d", n, i), key: fmt.Sprintf("%s/%d-%d", resolutionMethods[i%len(resolutionMethods)], owner, i),
			rng: rand.New(rand.NewPCG(rng.Uint64(), 0))}
		under.Go(func() {
			defer func() { <-room }()
			a.perform(drain)
		})
	}
}

// doubt returns the resolution method encoded in key.
func doubt(key string) string {
	how, _, _ := strings.Cut(key, "/")
	return how
}

func (a *actor) request() api.ActionRequest {
	r := api.ActionRequest{AgentID: a.id, InstanceID: fmt.Sprint(a.instance), TaskSpec: api.TaskSpec{Action: actionVerb, Target: actionOn,
		Guarantee: "exactly_once", IdempotencyKey: a.key, LeaseSeconds: actionLease.Seconds(),
		RetryPolicy: &api.RetryPolicy{Backoff: "fixed", InitialDelaySeconds: 0.05}}}
	if doubt(a.key) == "undo" {
		r.Rollback = json.RawMessage(`{"action":"undo"}`)
	} else {
		r.Verify = json.RawMessage(`{"action":"check"}`)
	}
	return r
}

// perform retries the action until it finishes, as a supervisor would.
func (a *actor) perform(ctx context.Context) {
	for ctx.Err() == nil {
		asked := time.Now()
		v, err := a.declare(ctx)
		switch {
		case err != nil:
		case v.Decision == api.DecisionDone, v.Error != nil && v.Error.Code == "action_ended":
			return
		case v.Decision == api.DecisionGo && time.Since(asked) < sureOfLease:
			a.effect(ctx, v)
			continue
		case v.Decision == api.DecisionUnknown && doubt(a.key) == "human":
			a.human(ctx, v.TaskID)
		}
		pause(ctx, retryPause)
	}
}

func (a *actor) declare(ctx context.Context) (v api.ActionVerdict, err error) {
	began := a.h.tick()
	rctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	list, err := a.any(a.rng).Declare(rctx, []api.ActionRequest{a.request()})
	s := Submission{Span: Span{began, a.h.tick()}, Key: a.key, Answer: answerOf(err)}
	if err == nil {
		v = list[0]
		s.TaskID, s.State, s.Replayed = v.TaskID, v.State, v.Replayed
		if v.TaskID == "" {
			s.Answer = answerOf(refusal(v.Error))
		}
	}
	a.h.submitted(s)
	return v, err
}

// Percentage of attempts in which an actor crashes before its effect, after it, or while confirming
// it.
const (
	dieBefore, dieAfter, dieConfirming = 10, 10, 10
	confirmingFor                      = 4 * time.Millisecond // maximum time until the crash
)

// effect performs and confirms the effect, or simulates a crash partway.
func (a *actor) effect(ctx context.Context, v api.ActionVerdict) {
	draw := a.rng.IntN(100)
	if a.calm.Load() {
		draw = 100
	}
	if draw < dieBefore {
		a.die()
		return
	}
	a.h.happened(Effect{Key: a.key, Epoch: v.Epoch})
	if draw -= dieBefore; draw < dieAfter {
		a.die()
		return
	}
	w := &worker{load: a.load, id: a.id, rng: a.rng}
	list := []api.Settlement{{TaskID: v.TaskID, Epoch: v.Epoch, Verdict: "complete", Result: json.RawMessage(fmt.Sprintf(`"%s@%d"`, a.id, v.Epoch))}}
	if draw -= dieAfter; draw < dieConfirming {
		short, cancel := context.WithTimeout(ctx, time.Duration(a.rng.Int64N(int64(confirmingFor))))
		defer cancel()
		w.settle(short, a.rng, w.id, list)
		a.die()
		return
	}
	w.settle(ctx, a.rng, w.id, list)
}

func (a *actor) die() { a.instance++; a.deaths.Add(1) }

// human resolves an in-doubt action by inspecting the counter.
func (a *actor) human(ctx context.Context, task string) {
	r := api.Resolution{As: "not-done", By: "human", Evidence: "the counter"}
	if a.h.happenedTo(a.key) {
		r.As = "completed"
	}
	rctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_ = a.any(a.rng).Resolve(rctx, task, r) // retried while in doubt; the verify task may resolve it first
}

// hook runs verify and rollback tasks until ctx is done.
func (l *load) hook(ctx context.Context, action string) {
	rng := rand.New(rand.NewPCG(l.seed, seedActor+actors+uint64(len(action))))
	w := &worker{load: l, id: "hook-" + action, rng: rng, node: l.any(rng)}
	for !w.register(ctx, action+":"+actionOn) {
		if !pause(ctx, retryPause) {
			return
		}
	}
	for ctx.Err() == nil {
		tasks, ok := w.lease(ctx)
		if !ok {
			w.node = l.any(rng)
			pause(ctx, retryPause)
			continue
		}
		var list []api.Settlement
		for _, t := range tasks {
			var about struct {
				Key string `json:"idempotency_key"`
			}
			_ = json.Unmarshal(t.Context, &about) // an empty key matches no effect; the checker reports the result
			s := api.Settlement{TaskID: t.TaskID, Epoch: t.Epoch, Verdict: "complete", Result: json.RawMessage("null")}
			if action == "undo" {
				l.h.happened(Effect{Key: about.Key, Undo: true})
			} else if doubt(about.Key) != "human" {
				s.Result = json.RawMessage(fmt.Sprintf(`{"happened":%v}`, l.h.happenedTo(about.Key) && !l.lie))
			}
			list = append(list, s)
		}
		w.settle(ctx, rng, w.id, list)
	}
}

// once checks that no effect happened twice. A completed action must have its effect, a rolled-back
// action must have been undone, and any other finished action must have no effect.
func (c *checker) once() {
	done, undone := map[string]int{}, map[string]int{}
	for _, e := range c.h.Effects {
		if e.Undo {
			undone[e.Key]++
		} else {
			done[e.Key]++
		}
	}
	shown := map[string]bool{} // keys whose task exists on a node
	for _, id := range slices.Sorted(maps.Keys(c.lives)) {
		l := c.lives[id]
		if len(l.submissions) == 0 || len(l.sights) == 0 || !slices.Contains(resolutionMethods, doubt(l.submissions[0].Key)) {
			continue // not an action, or reported by RuleLost
		}
		key, state := l.submissions[0].Key, l.sights[0].State
		shown[key] = true
		switch n := done[key]; {
		case n > 1:
			c.bad(RuleEffect, id, "the effect of %s happened %d times", key, n)
		case state == "completed" && n == 0:
			c.bad(RuleEffect, id, "%s is completed, but its effect never happened", key)
		case state == "rolled_back" && undone[key] == 0:
			c.bad(RuleEffect, id, "%s is rolled back, but its effect was not undone", key)
		case terminal(state) && state != "completed" && state != "rolled_back" && n > 0:
			c.bad(RuleEffect, id, "%s is %s, but its effect happened", key, state)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(done)) {
		if !shown[key] {
			c.bad(RuleEffect, "", "the effect of %s happened, but no node has its task", key)
		}
	}
}
