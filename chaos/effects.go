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

	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

// Actors perform exactly_once actions on an external counter that ignores keys and epochs. They
// crash at every step of the protocol while nodes also fail.
const (
	actors        = 3
	actorInterval = 100 * time.Millisecond
	actorActions  = 8 // concurrent actions per actor; limits the load on slow machines
	actionLease   = 2 * time.Second
	// leaseTrustedFor is how long an actor relies on a "go" decision, counted from its request. If the
	// response took longer, the lease may already have expired.
	leaseTrustedFor = actionLease / 2
	actionVerb      = "pay"
	actionTarget    = "counter"
	seedActor       = seedWorker + workers
)

// resolutionMethods lists the key prefixes that select how an action with an unknown outcome is resolved:
// by a verify task, by a human after an inconclusive verify task, or by a rollback.
var resolutionMethods = []string{"verify", "human", "undo"}

// Effect is a side effect outside the cluster.
type Effect struct {
	Key   string `json:"key"`
	Epoch uint64 `json:"epoch,omitempty"`
	Undo  bool   `json:"undo,omitempty"`
}

// hasEffect reports whether the effect for key has happened.
func (h *History) hasEffect(key string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.Effects, func(e Effect) bool { return e.Key == key && !e.Undo })
}

// performBefore records an effect unless the deadline has passed. A verifier cannot read between the check and the effect.
func (h *History) performBefore(deadline time.Time, e Effect) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Now().After(deadline) {
		return false
	}
	h.Effects = append(h.Effects, e)
	return true
}

// actor performs one action. It simulates an agent process that restarts after each crash.
type actor struct {
	*load
	id       string
	key      string
	rng      *rand.Rand
	instance int
}

// act starts new actions until the context begin is done, and keeps running them until the context drain is
// done. One action in four uses a random actor's key, so that actors race.
func (l *load) act(begin, drain context.Context, n int) {
	rng := rand.New(rand.NewPCG(l.seed, seedActor+uint64(n)))
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, actorActions)
	for i := 0; l.rest(begin, actorInterval); i++ {
		select {
		case slots <- struct{}{}:
		case <-begin.Done():
			return
		}
		owner := n
		if rng.IntN(4) == 0 {
			owner = rng.IntN(actors)
		}
		a := &actor{load: l, id: fmt.Sprintf("actor%d-%d", n, i), key: fmt.Sprintf("%s/%d-%d", resolutionMethods[i%len(resolutionMethods)], owner, i),
			rng: rand.New(rand.NewPCG(rng.Uint64(), 0))}
		running.Go(func() {
			defer func() { <-slots }()
			a.perform(drain)
		})
	}
}

// resolutionOf returns the resolution method encoded in key.
func resolutionOf(key string) string {
	method, _, _ := strings.Cut(key, "/")
	return method
}

func (a *actor) request() api.ActionRequest {
	r := api.ActionRequest{AgentID: a.id, InstanceID: fmt.Sprint(a.instance), TaskSpec: api.TaskSpec{Action: actionVerb, Target: actionTarget,
		Guarantee: "exactly_once", IdempotencyKey: a.key, LeaseSeconds: actionLease.Seconds(),
		RetryPolicy: &api.RetryPolicy{Backoff: "fixed", InitialDelaySeconds: 0.05}}}
	if resolutionOf(a.key) == "undo" {
		r.Rollback = json.RawMessage(`{"action":"undo"}`)
	} else {
		r.Verify = json.RawMessage(`{"action":"check"}`)
	}
	return r
}

// perform retries the action until it finishes, as a supervisor would.
func (a *actor) perform(ctx context.Context) {
	for ctx.Err() == nil {
		sent := time.Now()
		v, err := a.declare(ctx)
		switch {
		case err != nil:
		case v.Decision == api.DecisionDone, v.Error != nil && v.Error.Code == "action_ended":
			return
		case v.Decision == api.DecisionGo && v.Replayed && a.upgrading: // before format 6, its lease may be expiring
			a.crash()
		case v.Decision == api.DecisionGo && time.Since(sent) < leaseTrustedFor:
			a.effect(ctx, v, sent.Add(leaseTrustedFor))
			continue
		case v.Decision == api.DecisionUnknown && resolutionOf(a.key) == "human":
			a.human(ctx, v)
		}
		pause(ctx, retryPause)
	}
}

func (a *actor) declare(ctx context.Context) (v api.ActionVerdict, err error) {
	began := a.h.tick()
	sent := time.Now()
	rctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	list, err := a.any(a.rng).Declare(rctx, []api.ActionRequest{a.request()})
	s := Submission{Span: Span{began, a.h.tick()}, Key: a.key, Answer: answerOf(err)}
	if err == nil {
		v = list[0]
		s.TaskID, s.State, s.Replayed = v.TaskID, v.State, v.Replayed
		if v.TaskID == "" {
			s.Answer = answerOf(asError(v.Error))
		}
	}
	record(a.h, &a.h.Submissions, s)
	if v.Decision == api.DecisionGo {
		a.promises.Record(promise.Event{Kind: promise.Go, Key: a.key, TaskID: v.TaskID, Agent: a.id, Epoch: v.Epoch, Sent: sent, Until: sent.Add(actionLease)})
	}
	return v, err
}

// Percentage of attempts in which an actor crashes before its effect, after it, or while confirming
// it.
const (
	crashBefore, crashAfter, crashConfirming = 10, 10, 10
	confirmCrashDelay                        = 4 * time.Millisecond // maximum time until the crash
)

// effect performs and confirms the effect, or simulates a crash partway.
func (a *actor) effect(ctx context.Context, v api.ActionVerdict, trustedUntil time.Time) {
	draw := a.rng.IntN(100)
	if a.faultsOver.Load() {
		draw = 100
	}
	if draw < crashBefore {
		a.crash()
		return
	}
	if !a.h.performBefore(trustedUntil, Effect{Key: a.key, Epoch: v.Epoch}) {
		return
	}
	if draw -= crashBefore; draw < crashAfter {
		a.crash()
		return
	}
	a.promises.Record(promise.Event{Kind: promise.Report, Key: a.key, Agent: a.id, Epoch: v.Epoch})
	list := []api.Settlement{completion(v.TaskID, a.id, v.Epoch)}
	if draw -= crashAfter; draw < crashConfirming {
		short, cancel := context.WithTimeout(ctx, time.Duration(a.rng.Int64N(int64(confirmCrashDelay))))
		defer cancel()
		a.settle(short, a.rng, a.id, list)
		a.crash()
		return
	}
	a.settle(ctx, a.rng, a.id, list)
}

func (a *actor) crash() { a.instance++; a.actorCrashes.Add(1) }

// human resolves an in-doubt action by inspecting the counter.
func (a *actor) human(ctx context.Context, v api.ActionVerdict) {
	r := api.Resolution{As: "not-done", By: "human", Evidence: "the counter"}
	if a.h.hasEffect(a.key) {
		r.As = "completed"
	}
	if !a.upgrading { // the first releases have no such field
		r.Epoch = v.Epoch
	}
	a.promises.Record(promise.Event{Kind: promise.Verification, Key: a.key, Agent: r.By, Epoch: v.Epoch, NotDone: r.As == "not-done"})
	rctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_ = a.any(a.rng).Resolve(rctx, v.TaskID, r) // retried while the outcome is unknown; the verify task may resolve it first
}

// hook runs verify and rollback tasks until ctx is done.
func (l *load) hook(ctx context.Context, action string) {
	rng := rand.New(rand.NewPCG(l.seed, seedActor+actors+uint64(len(action))))
	w := &worker{load: l, id: "hook-" + action, rng: rng}
	w.poll(ctx, []string{action + ":" + actionTarget}, func(tasks []api.Lease) {
		var list []api.Settlement
		for _, t := range tasks {
			var subject struct {
				Key   string `json:"idempotency_key"`
				Epoch uint64 `json:"epoch"`
			}
			_ = json.Unmarshal(t.Context, &subject) // an empty key matches no effect; the checker reports any wrong outcome
			s := api.Settlement{TaskID: t.TaskID, Epoch: t.Epoch, Verdict: "complete", Result: json.RawMessage("null")}
			event := promise.Event{Kind: promise.Verification, Key: subject.Key, Agent: w.id, Epoch: subject.Epoch}
			if action == "undo" {
				event.Kind = promise.Rollback
				record(l.h, &l.h.Effects, Effect{Key: subject.Key, Undo: true})
			} else if resolutionOf(subject.Key) != "human" {
				event.NotDone = !l.h.hasEffect(subject.Key) || l.lyingVerifier
				s.Result = json.RawMessage(fmt.Sprintf(`{"happened":%v}`, !event.NotDone))
			}
			l.promises.Record(event)
			list = append(list, s)
		}
		l.settle(ctx, rng, w.id, list)
	})
}

// effects checks that no effect happened twice. If an action completed, its effect must have happened. If
// it was rolled back, the effect must have been undone. Any other finished action must have had no effect.
func (c *checker) effects() {
	done, undone := map[string][]uint64{}, map[string]int{}
	for _, e := range c.h.Effects {
		if e.Undo {
			undone[e.Key]++
		} else {
			done[e.Key] = append(done[e.Key], e.Epoch)
		}
	}
	found := map[string]bool{} // keys whose task exists on a node
	for _, id := range slices.Sorted(maps.Keys(c.tasks)) {
		l := c.tasks[id]
		if len(l.submissions) == 0 || len(l.sights) == 0 || !slices.Contains(resolutionMethods, resolutionOf(l.submissions[0].Key)) {
			continue // not an action, or reported by RuleLost
		}
		key, state := l.submissions[0].Key, l.sights[0].State
		found[key] = true
		c.countIf(len(done[key]) > 0, RuleEffect)
		switch n := len(done[key]); {
		case n > 1:
			c.report(RuleEffect, id, "the effect of %s happened %d times, in epochs %v", key, n, done[key])
		case state == "completed" && n == 0:
			c.report(RuleEffect, id, "%s is completed, but its effect never happened", key)
		case state == "rolled_back" && undone[key] == 0:
			c.report(RuleEffect, id, "%s is rolled back, but its effect was not undone", key)
		case terminal(state) && state != "completed" && state != "rolled_back" && n > 0:
			c.report(RuleEffect, id, "%s is %s, but its effect happened", key, state)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(done)) {
		if !found[key] {
			c.report(RuleEffect, "", "the effect of %s happened, but no node has its task", key)
		}
	}
}
