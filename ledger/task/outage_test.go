package task

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// outageWorld runs tasks in format 6. Children are in the other shard.
type outageWorld struct{ *stepWorld }

func newOutageWorld(t *testing.T, seed uint64) outageWorld {
	w := outageWorld{newStepWorld(t, seed)}
	w.apply(1, &shard.Format{Version: shard.Format6})
	w.apply(2, &shard.Format{Version: shard.Format6})
	return w
}

func (w outageWorld) get(id shard.TaskID) Task {
	x, _ := w.task(id)
	return x
}

func (w outageWorld) do(id shard.TaskID, c shard.Command) {
	w.t.Helper()
	if o := w.apply(id.Shard(), c); o.Code != shard.OK {
		w.t.Fatalf("%T: %+v", c, o)
	}
	for len(w.mail) > 0 {
		w.deliver(false)
	}
}

func (w outageWorld) newTask(shardID uint32, p RetryPolicy) *Submit {
	spec := testSpec()
	spec.Retry = p
	return submitOf(shard.NewTaskID(shardID, w.now, w.r.Uint64()), spec)
}

func (w outageWorld) submit(p RetryPolicy) shard.TaskID {
	c := w.newTask(1, p)
	w.do(c.ID, c)
	return c.ID
}

// claim waits for the end of a task's backoff, and returns its next lease.
func (w outageWorld) claim(id shard.TaskID) Claim {
	x := w.get(id)
	if x.InBackoff {
		w.now = max(w.now, x.NotBeforeMillis)
		w.do(id, &Due{ID: id})
	}
	return Claim{ID: id, Agent: "w", Epoch: x.Epoch + 1}
}

func (w outageWorld) save(id shard.TaskID, steps ...NewStep) {
	w.t.Helper()
	w.do(id, &SaveSteps{Claim: w.claim(id), Steps: steps})
}

func (w outageWorld) fail(id shard.TaskID, outage bool, uncaught ...string) {
	w.t.Helper()
	by := w.claim(id)
	if len(uncaught) > 0 {
		w.do(id, &SaveSteps{Claim: by, Notes: StepNotes{Uncaught: uncaught}})
	}
	w.do(id, &EndAttempt{Fail: Fail{ID: id, Agent: "w", Epoch: by.Epoch, Error: "503", Retryable: true}, Observed: ObservedFailure, Outage: outage})
}

// exhaust fails a task in an outage until it has no retry left, and returns the number of retries.
func (w outageWorld) exhaust(id shard.TaskID, uncaught ...string) (retries int) {
	w.t.Helper()
	for w.fail(id, true, uncaught...); w.get(id).InBackoff; w.fail(id, true, uncaught...) {
		retries++
	}
	return retries
}

func (w outageWorld) call(parent shard.TaskID, name string, p RetryPolicy) shard.TaskID {
	c := w.newTask(3-parent.Shard(), p)
	c.Spec.Parent = parent
	w.save(parent, NewStep{Name: name, Kind: StepChild, Task: c.Append(nil)})
	return c.ID
}

// callAgain requests a child as a node does when the next attempt reaches it.
func (w outageWorld) callAgain(parent shard.TaskID, name string, child shard.TaskID) {
	w.save(parent, NewStep{Name: name, Kind: StepChild, Child: child, RetryMillis: w.get(child).CompletedMillis})
}

func (w outageWorld) step(id shard.TaskID, name string) Step {
	list, _ := w.steps(id)
	if k := slices.IndexFunc(list, func(s Step) bool { return s.Name == name }); k >= 0 {
		return list[k]
	}
	return Step{}
}

func policyWith(change func(*RetryPolicy)) RetryPolicy {
	p := DefaultRetryPolicy()
	change(&p)
	return p
}

func stepValueNamed(name string) NewStep {
	return NewStep{Name: name, Kind: StepValue, Value: []byte("1")}
}

func TestRetriesInAnOutage(t *testing.T) {
	own := policyWith(func(p *RetryPolicy) { p.MaxRetries = 10 })
	waiting := policyWith(func(p *RetryPolicy) { p.WaitRetries = RetriesLasting(10 * 60_000) })
	inheriting := policyWith(func(p *RetryPolicy) { p.ParentRetries = own.RetriesForChild() })
	for name, x := range map[string]struct {
		policy      RetryPolicy
		child, saga bool
		retries     int
		resumable   bool
	}{
		"a task":                             {policy: DefaultRetryPolicy(), retries: OutageRetries},
		"ten retries":                        {policy: own, retries: 10},
		"three retries by choice":            {policy: policyWith(func(p *RetryPolicy) { p.Explicit = true }), retries: 3},
		"a child":                            {policy: DefaultRetryPolicy(), child: true, retries: 3, resumable: true},
		"a child with ten retries":           {policy: own, child: true, retries: 10},
		"a child that waits":                 {policy: waiting, child: true, retries: 15, resumable: true},
		"a child saga":                       {policy: DefaultRetryPolicy(), child: true, saga: true, retries: OutageRetries},
		"the saga of a parent with a policy": {policy: inheriting, child: true, saga: true, retries: 10},
	} {
		w := newOutageWorld(t, 1)
		parent := w.submit(DefaultRetryPolicy())
		id := w.submit(x.policy)
		if x.child {
			id = w.call(parent, "part", x.policy)
		}
		if x.saga {
			w.save(id, NewStep{Name: "a" + undoSuffix, Kind: StepUndo, Value: w.newTask(id.Shard(), own).Append(nil)})
		}
		if got := w.exhaust(id); got != x.retries {
			t.Errorf("%s: got %d retries, want %d", name, got, x.retries)
		}
		if s := w.step(parent, "part"); s.Retryable != x.resumable || s.State == StepFailed && s.Code != "failed" {
			t.Errorf("%s: the parent's step is %+v, want retryable %v", name, s, x.resumable)
		}
		w.replay()
	}
}

func TestOutageLastsHalfAnHourWithJitter(t *testing.T) {
	w := newOutageWorld(t, 1)
	lengths := map[int64]bool{}
	for range 20 {
		began := w.now
		w.exhaust(w.submit(DefaultRetryPolicy()))
		if minutes := (w.now - began) / 60_000; minutes < 30 || minutes > 37 {
			t.Errorf("a task failed after %d minutes, want 30 to 37", minutes)
		}
		lengths[w.now-began] = true
	}
	if len(lengths) < 20 {
		t.Errorf("20 tasks had only %d different backoffs", len(lengths))
	}
}

func TestRetriesLasting(t *testing.T) {
	for millis, want := range map[int64]uint32{0: 0, 1: 1, 7000: 3, 7001: 4, 63_000: 6, 63_001: 7, 123_000: 7, 123_001: 8, 30 * 60_000: OutageRetries} {
		if got := RetriesLasting(millis); got != want {
			t.Errorf("%d ms: got %d retries, want %d", millis, got, want)
		}
	}
}

func TestOutagesAreCountedApart(t *testing.T) {
	w := newOutageWorld(t, 1)
	id := w.submit(DefaultRetryPolicy())
	for range 20 {
		w.fail(id, true)
	}
	for range 3 {
		w.fail(id, false)
	}
	w.checkpoint(1)
	w.save(id, NewStep{Name: "!publish", Kind: StepValue, Value: []byte(`{"a":1}`), Publish: true})
	w.do(id, &RecordRequests{Claim: w.claim(id), Requests: []string{"a=1"}})
	if got := w.exhaust(id); got != OutageRetries-20 {
		t.Errorf("after 20 outages, 3 other failures and no progress: got %d more retries, want %d", got, OutageRetries-20)
	}
	w.do(id, &Retry{ID: id})
	for range 20 {
		w.fail(id, true)
	}
	w.save(id, stepValueNamed("a"))
	if got := w.exhaust(id); got != OutageRetries {
		t.Errorf("after progress: got %d retries, want %d", got, OutageRetries)
	}
	w.replay()
}

func TestParentResumesItsChild(t *testing.T) {
	for _, progressAt := range []int{-1, 10} {
		w := newOutageWorld(t, 1)
		root := w.submit(DefaultRetryPolicy())
		middle := w.call(root, "middle", DefaultRetryPolicy())
		leaf := w.call(middle, "leaf", DefaultRetryPolicy())
		w.save(leaf, stepValueNamed("first"))
		w.exhaust(leaf)
		rounds := 0
		for ; w.exhaust(middle, "leaf") == 0; rounds++ {
			if w.fail(root, true, "middle"); !w.get(root).InBackoff {
				break
			}
			w.callAgain(root, "middle", middle)
			w.callAgain(middle, "leaf", leaf)
			if rounds == progressAt {
				w.save(leaf, stepValueNamed("second"))
			}
			if got := w.exhaust(leaf); got != 0 && rounds != progressAt {
				t.Fatalf("round %d: the resumed child had %d retries, want none", rounds, got)
			}
		}
		if want := OutageRetries + progressAt + 1; rounds != want || w.step(leaf, "first").State != StepDone {
			t.Errorf("progress in round %d: got %d rounds, want %d, and the child's saved step", progressAt, rounds, want)
		}
		w.replay()
	}
}

func TestChildUnderANewNameIsNoProgress(t *testing.T) {
	for policy, want := range map[RetryPolicy]int{DefaultRetryPolicy(): OutageRetries, policyWith(func(p *RetryPolicy) { p.MaxRetries = 1 }): 1} {
		w := newOutageWorld(t, 1)
		parent := w.submit(policy)
		retries := -1
		for ; retries <= want && w.get(parent).State != shard.StateFailed; retries++ {
			name := fmt.Sprint("part", retries)
			child := w.call(parent, name, DefaultRetryPolicy())
			w.save(child, stepValueNamed("first"))
			w.exhaust(child)
			w.fail(parent, true, name)
		}
		if retries != want {
			t.Errorf("%+v: got %d retries, want %d", policy, retries, want)
		}
	}
}

func TestOnlyTheFailedStepIsTriedOnce(t *testing.T) {
	w := newOutageWorld(t, 1)
	id := w.submit(DefaultRetryPolicy())
	expect := func(of shard.TaskID, when string, want bool) {
		t.Helper()
		if got := new(w.get(of)).Steps.RepeatsFailedStep(); got != want {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	failure := NewStep{Name: "ship", Kind: StepValue, Error: "503", Retryable: true, Outage: true}
	w.save(id, stepValueNamed("list"))
	w.fail(id, true)
	expect(id, "after an outage outside the steps", false)
	w.save(id, failure)
	w.fail(id, true, "ship")
	expect(id, "after an outage of a step", true)
	child := w.call(id, "part", DefaultRetryPolicy())
	expect(id, "after progress", false)
	for w.get(child).State != shard.StateFailed {
		expect(child, "in a child's first attempts", false)
		w.save(child, failure)
		w.fail(child, true, "ship")
	}
	w.fail(id, true, "part")
	w.callAgain(id, "part", child)
	expect(id, "after an outage of its child", false)
	expect(child, "in a resumed child", true)
	w.do(child, &Complete{ID: child, Agent: "w", Epoch: w.claim(child).Epoch})
	if got := w.exhaust(id); got != OutageRetries {
		t.Errorf("after its child has recovered, the parent had %d retries, want %d", got, OutageRetries)
	}
}

func TestConcurrentChildrenResumeTogether(t *testing.T) {
	w := newOutageWorld(t, 1)
	parent := w.submit(DefaultRetryPolicy())
	a, b, c := w.call(parent, "a", DefaultRetryPolicy()), w.call(parent, "b", DefaultRetryPolicy()), w.call(parent, "c", DefaultRetryPolicy())
	w.exhaust(a)
	w.exhaust(b) // after the handler has ended
	w.fail(parent, true, "a")
	w.exhaust(c) // during the backoff
	if list, _ := w.steps(parent); len(list) != 0 {
		t.Errorf("the next attempt would meet the steps %+v", list)
	}
}

func TestChildIsNotResumedAfterItsDeadline(t *testing.T) {
	w := newOutageWorld(t, 1)
	parent := w.submit(DefaultRetryPolicy())
	c := w.newTask(2, DefaultRetryPolicy())
	c.Spec.DeadlineMillis = w.now + 20_000
	w.save(parent, NewStep{Name: "part", Kind: StepChild, Task: c.Append(nil)})
	w.exhaust(c.ID)
	w.fail(parent, true, "part")
	w.now += 20_000
	w.callAgain(parent, "part", c.ID)
	if s := w.step(parent, "part"); w.get(c.ID).State != shard.StateFailed || s.State != StepFailed || s.Retryable {
		t.Errorf("the child is %s and its step %+v, want a final failure", w.get(c.ID).State, s)
	}
}

func TestOutageDoesNotRepeatAnEffectThatMayHaveHappened(t *testing.T) {
	for _, notDone := range []bool{false, true} {
		w := newOutageWorld(t, 1)
		c := w.newTask(1, DefaultRetryPolicy())
		c.Spec.Guarantee, c.Spec.Key = shard.ExactlyOnce, "k"
		w.do(c.ID, &Declare{ID: c.ID, Spec: c.Spec, Terms: Terms{Rollback: Hook{Action: "undo", Target: "it"}}})
		w.do(c.ID, &Lease{ID: c.ID, Agent: "w"})
		w.do(c.ID, &EndAttempt{Fail: Fail{ID: c.ID, Agent: "w", Epoch: w.get(c.ID).Epoch, Retryable: true}, Observed: ObservedFailure, NotDone: notDone, Outage: true})
		if got := new(w.get(c.ID)).Steps.InOutage(); got != notDone {
			t.Errorf("not_done %v: the effect waits for the outage: %v", notDone, got)
		}
	}
}

func TestEffectWaitsForAnOutageOnceItIsKnownNotToHaveHappened(t *testing.T) {
	w := newOutageWorld(t, 1)
	c := w.newTask(1, DefaultRetryPolicy())
	c.Spec.Guarantee, c.Spec.Key = shard.ExactlyOnce, "k"
	w.do(c.ID, &Declare{ID: c.ID, Spec: c.Spec, Terms: Terms{Verifier: AnyVerifier}})
	attempts := 0
	for ; w.get(c.ID).State != shard.StateFailed; attempts++ {
		w.claim(c.ID)
		w.do(c.ID, &Lease{ID: c.ID, Agent: "w"})
		w.do(c.ID, &EndAttempt{Fail: Fail{ID: c.ID, Agent: "w", Epoch: w.get(c.ID).Epoch, Retryable: true}, Observed: ObservedUnknown, Outage: true})
		if got := w.get(c.ID).State; got != shard.StateUnknown {
			t.Fatalf("the effect is %s without evidence, want unknown", got)
		}
		w.checkpoint(1)
		w.do(c.ID, &Resolve{ID: c.ID, By: "ann", As: ResolveNotDone, Evidence: "e"})
	}
	if attempts != 1+OutageRetries {
		t.Errorf("got %d attempts, want %d", attempts, 1+OutageRetries)
	}
	w.replay()
}

func TestOutageTermsDoNotChangeTheRequestHash(t *testing.T) {
	plain := testSpec()
	spec := plain
	spec.Retry.Explicit, spec.Retry.WaitRetries, spec.Retry.ParentRetries = true, 2, 300
	if RequestHash(&spec) != RequestHash(&plain) {
		t.Error("a request that is repeated after the upgrade would get idempotency_key_reused")
	}
	if got := must(decodeSpec(spec.Append(nil))).Retry; got != spec.Retry {
		t.Errorf("decoded %+v, want %+v", got, spec.Retry)
	}
	w := newStepWorld(t, 1)
	if o := w.apply(1, submitOf(shard.NewTaskID(1, w.now, 1), spec)); o.Code != shard.Invalid {
		t.Errorf("an older format returned %+v", o)
	}
}

func TestRecordedRequests(t *testing.T) {
	w := newOutageWorld(t, 1)
	id := w.submit(DefaultRetryPolicy())
	expect := func(when string, want ...string) {
		t.Helper()
		if got := must(w.shards[1].Steps(StepQuery{ID: id})).Requests; !slices.Equal(got, want) {
			t.Errorf("%s: got the requests %q, want %q", when, got, want)
		}
	}
	for _, name := range []string{"a", "b"} {
		for range 2 {
			w.do(id, &RecordRequests{Claim: w.claim(id), Requests: []string{"before " + name}})
		}
		w.save(id, stepValueNamed(name))
	}
	expect("after repeated commands", "before a", "before b")
	for _, requests := range [][]string{nil, {""}, {fmt.Sprintf("%*d", MaxRecordedRequestBytes+1, 1)}, slices.Repeat([]string{"a"}, MaxRecordedRequests+1)} {
		if o := w.apply(1, &RecordRequests{Claim: w.claim(id), Requests: requests}); o.Code != shard.Invalid {
			t.Errorf("%d invalid requests: got %+v", len(requests), o)
		}
	}
	w.exhaust(id)
	w.do(id, &Retry{ID: id})
	expect("after a retry", "before a", "before b")
	w.exhaust(id)
	w.do(id, &RetryFrom{Retry: Retry{ID: id}, Step: "a"})
	expect("after a retry from a step", "before a")
	w.exhaust(id)
	w.do(id, &Erase{ID: id})
	expect("after erasure")
	w.check(id)
}

// inOutage returns a random command of format 6, or else one of the earlier formats.
func (w outageWorld) inOutage(x Task) shard.Command {
	by := Claim{ID: x.ID, Agent: "w", Epoch: x.Epoch + 1}
	if x.State == shard.StateRunning {
		by.Epoch = x.Epoch
	}
	child := w.newTask(uint32(1+w.r.IntN(2)), DefaultRetryPolicy())
	child.Spec.Parent = x.ID
	switch w.r.IntN(14) {
	case 0, 1, 2, 3, 4, 5:
		return &EndAttempt{Fail: Fail{ID: x.ID, Agent: "w", Epoch: by.Epoch, Error: `step "child#1"`, Retryable: true}, Observed: ObservedFailure, NotDone: true, Outage: true}
	case 6:
		w.ids = append(w.ids, child.ID)
		return &SaveSteps{Claim: by, Steps: []NewStep{{Name: fmt.Sprint("child#", 1+w.r.IntN(3)), Kind: StepChild, Task: child.Append(nil)}}}
	case 7:
		return &EndBackoff{ID: x.ID, Epoch: x.Epoch}
	case 8:
		return &RecordRequests{Claim: by, Requests: []string{fmt.Sprint(w.r.IntN(9))}}
	}
	return w.command(x)
}

func TestOutagesAtRandom(t *testing.T) {
	for seed := range uint64(*seedsFlag) {
		w := newOutageWorld(t, seed)
		w.rewrites, w.undos = true, true
		resumable := map[shard.TaskID]bool{}
		for i := range *opsFlag {
			if i%40 == 0 {
				c := w.newTask(1, DefaultRetryPolicy())
				w.ids = append(w.ids, c.ID)
				w.apply(1, c)
			}
			w.now += w.r.Int64N(100)
			if x, ok := w.task(w.ids[max(0, len(w.ids)-1-w.r.IntN(6))]); ok {
				w.apply(x.ID.Shard(), w.inOutage(x))
				w.check(x.ID)
				if w.get(x.ID).Steps.outage.resumable {
					resumable[x.ID] = true
				}
			}
			if len(w.mail) > 0 && w.r.IntN(2) == 0 {
				w.deliver(w.r.IntN(3) == 0)
			}
			if w.r.IntN(100) == 0 {
				w.checkpoint(uint32(1 + w.r.IntN(2)))
			}
		}
		w.finishAll()
		w.checkChildren()
		w.replay()
		if len(resumable) == 0 {
			t.Errorf("seed %d: no child passed on an outage", seed)
		}
	}
}
