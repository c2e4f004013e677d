package scenarios

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/quorate/quorate/node/api"
)

// signals sends signals before, during and after their waits, and repeats some.
func (s *scenario) signals() {
	id := s.submit("main")
	s.signal(id, "item", "a")
	s.signal(id, "item", "b")
	s.signal(id, "item", "a")
	other := api.SignalRequest{Name: "item", Key: "a", Value: jsonOf("other")}
	s.expectRefusal("a signal's key with another value", errOf(s.admin.Signal(s.ctx, id, other)), "idempotency_key_reused")
	s.serve(func(a *attempt) any {
		a.value("first")
		var got []any
		for _, request := range []api.StepRequest{signalStep("item#1"), signalStep("item#2"),
			{Name: "item#3", Signal: true, DueInSeconds: new(1.0)}, signalStep("ready#1"),
			{Name: "item#4", Signal: true, DueInSeconds: new(day.Seconds())}, signalStep("end#1")} {
			got = append(got, outcomeOf(a.wait(request)))
		}
		return got
	})
	s.awaitStep(id, "ready#1")
	s.signal(id, "ready", "a") // a key belongs to one name
	s.awaitStep(id, "item#4")
	for _, value := range []string{"b", "c", "unread"} {
		s.signal(id, "item", value)
	}
	s.signal(id, "end", "end")
	t := s.awaitResult(id, []string{"a", "b", "timed_out", "a", "c", "end"})
	s.expect("unread signals", t.UnreadSignals, 1)
	s.expect("runs of the first step", s.runsOf("main/first"), []int{1})
	s.expectRefusal("a signal after the end", errOf(s.admin.Signal(s.ctx, id, api.SignalRequest{Name: "item", Key: "late"})), "task_finished")
}

// question lets the wrong person, a wrong value and a second answer compete with the valid answer.
func (s *scenario) question() {
	s.serve(func(a *attempt) any {
		ignored := a.wait(api.StepRequest{Name: "ignored", Question: &api.Question{Text: "Anyone?"}, DueInSeconds: new(1.0)})
		colour := a.wait(api.StepRequest{Name: "colour", Question: &api.Question{Text: "Which?", To: "ann", Schema: []byte(`{"enum":["red","blue"]}`)}})
		a.wait(signalStep("end#1"))
		return []any{outcomeOf(ignored), outcomeOf(colour)}
	})
	id := s.submit("main")
	addressee := s.as("ann", api.RoleApprover)
	other := s.as("bob", api.RoleApprover)
	answer := func(value string) api.SignalRequest { return api.SignalRequest{Name: "colour", Value: jsonOf(value)} }
	open := func() any { return len(must(s.admin.Questions(s.ctx, api.QuestionFilter{FleetID: s.fleet})).Questions) }
	s.awaitStep(id, "colour")
	s.expect("open questions", open(), 1)
	if s.rng.IntN(2) == 0 {
		must(s.admin.Readdress(s.ctx, id, api.ReaddressRequest{Name: "colour", To: "bob"}))
		addressee, other = other, addressee
	}
	s.expectRefusal("another person's answer", errOf(other.Signal(s.ctx, id, answer("blue"))), "not_addressee")
	s.expectRefusal("an answer outside the schema", errOf(addressee.Signal(s.ctx, id, answer("green"))), "invalid_answer")
	must(addressee.Signal(s.ctx, id, answer("red")))
	s.expectRefusal("a second answer", errOf(addressee.Signal(s.ctx, id, answer("blue"))), "already_answered")
	s.expect("open questions", open(), 0)
	s.signal(id, "end", true)
	s.awaitResult(id, []string{"timed_out", "red"})
}

// race lets a sleep win against a signal and a question, and then a signal against a sleep.
func (s *scenario) race() {
	const nap = 2 * time.Second
	s.serve(func(a *attempt) any {
		question := api.StepRequest{Name: "ask", Question: &api.Question{Text: "Still there?"}}
		first := a.waitFor(1, api.StepRequest{Name: "nap", DueInSeconds: new(nap.Seconds())}, signalStep("go#1"), question)
		s.expect("the sleep", first[0].State, api.StepDone)
		must(a.client.SaveSteps(s.ctx, a.TaskID, api.StepsRequest{AgentID: a.agent, Epoch: a.Epoch, Withdrawn: []string{"go#1", "ask"}}))
		second := a.waitFor(1, api.StepRequest{Name: "idle", DueInSeconds: new(day.Seconds())}, signalStep("go#1"))
		return []any{outcomeOf(a.save(question)[0]), second[0].State, outcomeOf(second[1])}
	})
	id := s.submit("main")
	s.awaitStep(id, "idle")
	slept := s.awaitStep(id, "nap")
	s.expect("the sleep has ended early", slept.At.Sub(slept.OpenedAt) < nap, false)
	s.signal(id, "go", "now")
	s.expect("unread signals", s.awaitResult(id, []string{"withdrawn", "open", "now"}).UnreadSignals, 0)
}

// continuation reads one signal in each generation, while the sender repeats old ones.
func (s *scenario) continuation() {
	items := []string{"a", "b", "c", "d"}
	id := s.submit("main", func(t *api.TaskSpec) { t.Input = []byte("[]") })
	for _, item := range items[:3] {
		s.signal(id, "item", item)
	}
	s.serve(func(a *attempt) any {
		var read []json.RawMessage
		check(json.Unmarshal(a.Input, &read))
		a.value("fresh")
		read = append(read, a.wait(signalStep("item#1")).Value)
		if len(read) < len(items) {
			must(a.client.Continue(s.ctx, a.TaskID, api.ContinueRequest{AgentID: a.agent, Epoch: a.Epoch, Input: jsonOf(read)}))
			check(errLeaseEnded)
		}
		return read
	})
	s.eventually("continuations", func() any { return s.task(id).Continuations }, 3)
	for _, item := range items {
		s.signal(id, "item", item)
	}
	t := s.awaitResult(id, items)
	s.expect("continuations and unread signals", []int{t.Continuations, t.UnreadSignals}, []int{3, 0})
	s.expect("runs of the step in all generations", s.runsOf("main/fresh"), []int{4})
}

// file stores a file of several parts, and then tries to replace it.
func (s *scenario) file() {
	content := s.randomText(300 << 10)
	s.serve(func(a *attempt) any {
		upload := api.FileUpload{AgentID: a.agent, Epoch: a.Epoch}
		if _, err := a.client.PutFile(s.ctx, a.TaskID, "data", upload, bytes.NewReader([]byte(content))); err != nil {
			a.settle(api.Settlement{Verdict: api.VerdictFail, Error: err.Error()}) // an upload that breaks off starts again
		}
		if f, err := a.client.PutFile(s.ctx, a.TaskID, "data", upload, bytes.NewReader([]byte("other"))); err == nil {
			s.expect("the file's size after another upload", f.Size, len(content))
		}
		return true
	})
	id := s.submit("main")
	s.awaitResult(id, true)
	download := func() any {
		_, body, err := s.admin.OpenFile(s.ctx, id, "data")
		if err != nil {
			return err
		}
		defer body.Close()
		received, err := io.ReadAll(body)
		return fmt.Sprintf("%x %v", sha256.Sum256(received), err)
	}
	s.eventually("the file's digest", download, fmt.Sprintf("%x %v", sha256.Sum256([]byte(content)), nil))
}

// randomText returns letters that compress badly.
func (s *scenario) randomText(size int) string {
	letters := make([]byte, size)
	for i := range letters {
		letters[i] = byte('a' + s.rng.IntN(26))
	}
	return string(letters)
}

// lock suspends a workflow inside a reserved block. The lock must outlast its leases, and end with its task.
func (s *scenario) lock() {
	s.serve(func(a *attempt) any {
		a.value("first")
		request := api.NewReservation{AgentID: a.agent, FleetID: s.fleet, Name: s.fleet, TaskID: a.TaskID, Block: "block"}
		s.expect("the workflow's reservation", must(a.client.Reserve(s.ctx, request, 0)).State, api.ReservationHeld)
		a.wait(signalStep("end#1"))
		return true
	})
	id := s.submit("main")
	s.eventually("the suspension", func() any { return s.task(id).Suspended }, true)
	rival := s.queueRival(leaseDuration)
	s.expect("a rival's reservation", rival.State, api.ReservationWaiting)
	if s.rng.IntN(2) == 0 {
		s.cancel(id)
	} else {
		s.signal(id, "end", true)
		s.awaitResult(id, true)
	}
	s.eventually("the rival's reservation", func() any { return s.reservation(rival).State }, api.ReservationHeld)
}

// queueRival requests the workflow's lock for another agent.
func (s *scenario) queueRival(wait time.Duration) api.Reservation {
	return must(s.admin.Reserve(s.ctx, api.NewReservation{AgentID: s.fleet + ".rival", FleetID: s.fleet, Name: s.fleet, TTLSeconds: day.Seconds()}, wait))
}

// loan lets a child take the lock of the parent that waits for it, while a rival stays in the queue.
func (s *scenario) loan() {
	s.serve(func(a *attempt) any {
		a.value("first")
		request := api.NewReservation{AgentID: a.agent, FleetID: s.fleet, Name: s.fleet, TaskID: a.TaskID, Block: "block"}
		lock := must(a.client.Reserve(s.ctx, request, 0))
		for ; lock.State != api.ReservationHeld; lock = must(a.client.Reserve(s.ctx, request, pollInterval)) {
			must(a.client.Renew(s.ctx, a.TaskID, api.Claim{AgentID: a.agent, Epoch: a.Epoch}))
		}
		a.wait(signalStep("go#1"))
		if a.Target == "child" {
			return lock.Epoch
		}
		var borrowed uint64
		check(json.Unmarshal(a.wait(a.child("child")).Value, &borrowed))
		return lock.Epoch > borrowed
	})
	id := s.submit("main")
	s.awaitStep(id, "go#1")
	rival := s.queueRival(0)
	s.signal(id, "go", true)
	child := s.awaitStep(id, "child").TaskID
	s.awaitStep(child, "go#1")
	s.expect("a rival's reservation during the loan", s.reservation(rival).State, api.ReservationWaiting)
	s.signal(child, "go", true)
	s.awaitResult(id, true)
	s.eventually("the rival's reservation", func() any { return s.reservation(rival).State }, api.ReservationHeld)
}

// keyedRace gives each run a second message, which it withdraws as the loser of a race. The run then completes, continues
// or fails. The next run must get that message.
func (s *scenario) keyedRace() {
	key := api.KeyRef{FleetID: s.fleet, Capability: action + ":chat", Key: "room"}
	run := s.spec("chat")
	run.IdempotencyKey = ""
	for _, m := range []string{"first", "continue", "second", "fail", "last"} {
		must(s.admin.SendKeyed(s.ctx, api.KeyedSend{Task: run, Key: key.Key, Name: "message", Value: jsonOf(m), IdempotencyKey: m}))
	}
	s.serve(func(a *attempt) any {
		var state []json.RawMessage
		if len(a.Input) > 0 {
			check(json.Unmarshal(a.Input, &state))
		}
		message := a.waitFor(1, signalStep("message#1"), signalStep("message#2"))[0].Value
		state = append(state, message)
		loser := []string{"message#2"}
		if text(message) == `"continue"` {
			must(a.client.Continue(s.ctx, a.TaskID, api.ContinueRequest{AgentID: a.agent, Epoch: a.Epoch, Input: jsonOf(state), Withdrawn: loser}))
			check(errLeaseEnded)
		}
		must(a.client.SaveSteps(s.ctx, a.TaskID, api.StepsRequest{AgentID: a.agent, Epoch: a.Epoch, Withdrawn: loser}))
		if text(message) == `"fail"` {
			a.fail("broken")
		}
		return state
	})
	s.eventually("the open run", func() any { return must(s.admin.KeyedState(s.ctx, key)).OpenTaskID }, "")
	state := func() any { return must(s.admin.KeyedState(s.ctx, key)).State }
	s.expect("the state", state(), `["first","continue","second","last"]`)
	s.keep("the state", state)
}

// keyed appends messages to a key's state, deletes the state, and starts again.
func (s *scenario) keyed() {
	s.serve(func(a *attempt) any {
		var state []json.RawMessage
		if len(a.Input) > 0 {
			check(json.Unmarshal(a.Input, &state))
		}
		return append(state, a.wait(signalStep("message#1")).Value)
	})
	run := s.spec("chat")
	run.IdempotencyKey = ""
	send := func(key string, messages ...string) {
		for _, m := range messages {
			must(s.admin.SendKeyed(s.ctx, api.KeyedSend{Task: run, Key: key, Name: "message", Value: jsonOf(m), IdempotencyKey: m}))
		}
	}
	states := func() any {
		var states []string
		for _, key := range []string{"ann", "bob"} {
			k := must(s.admin.KeyedState(s.ctx, api.KeyRef{FleetID: s.fleet, Capability: action + ":chat", Key: key}))
			states = append(states, text(k.State)+k.OpenTaskID)
		}
		return states
	}
	send("ann", "a", "b", "a", "c")
	send("bob", "a")
	s.eventually("the states", states, `[["a","b","c"] ["a"]]`)
	must(s.admin.DeleteKeyed(s.ctx, api.KeyedDelete{FleetID: s.fleet, Capability: action + ":chat", Key: "ann"}))
	send("ann", "d")
	send("bob", "a", "b")
	s.eventually("the states after a deletion", states, `[["d"] ["a","b"]]`)
	s.keep("the states", states)
}
