package scenarios

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Site is the far end of a hub's link, which has the settings of package crossing.
type Site struct {
	Name   string
	Client *client.Client
	// MaxPayloadBytes is the site's limit. It must exceed 100 KiB, and be below the hub's.
	MaxPayloadBytes int
}

// route is one direction of the link.
type route struct {
	origin, receiver crossing.End
	action           string
	agent            api.Manifest // at the receiver
}

// routes returns the way down and the way up. The scenario's tasks have its fleet's name as their target.
func (s *scenario) routes() []*route {
	site := s.load.cfg.Site
	down := &route{origin: crossing.End{Client: s.admin, Fleet: site.Name}, receiver: crossing.End{Client: site.Client, Fleet: api.DefaultFleet}, action: "count"}
	up := &route{origin: crossing.End{Client: site.Client, Fleet: api.DefaultFleet}, receiver: crossing.End{Client: s.admin, Fleet: site.Name}, action: "store",
		agent: api.Manifest{FleetID: crossing.Pool, Dedicated: true}}
	routes := []*route{down, up}
	for _, r := range routes {
		r.agent.AgentID = s.fleet + "." + r.action
		r.agent.Capabilities = []api.Capability{{Action: r.action, Target: s.fleet}}
	}
	return routes
}

// send submits a task at a route's origin.
func (s *scenario) send(r *route, key string, options ...func(*api.TaskSpec)) (id string) {
	spec := s.spec(s.fleet)
	spec.FleetID = r.origin.Fleet
	spec.Action = r.action
	spec.IdempotencyKey = s.fleet + "." + r.action + "." + key
	for _, apply := range options {
		apply(&spec)
	}
	return must(r.origin.Client.Submit(s.ctx, spec)).TaskID
}

// copies returns the scenario's tasks with an action at a route's receiver.
func (s *scenario) copies(r *route, action string) []api.Task {
	return must(r.receiver.Client.Tasks(s.ctx, api.TaskFilter{FleetID: r.receiver.Fleet, Action: action, Target: s.fleet})).Tasks
}

// awaitCopy returns the only copy, once it is in the given state.
func (s *scenario) awaitCopy(r *route, state string) (copied api.Task) {
	s.eventually("the copy's state", func() any {
		copies := s.copies(r, r.action)
		s.expect("a task has several copies", len(copies) > 1, false)
		if len(copies) == 1 {
			copied = copies[0]
		}
		return copied.State
	}, state)
	return copied
}

// linkPayload sends an input and a result that are too large for one message.
func (s *scenario) linkPayload() {
	r := s.routes()[s.rng.IntN(2)]
	input := jsonOf(s.randomText(100 << 10))
	result := s.randomText(100 << 10)
	digest := func(payload []byte) string { return fmt.Sprintf("%x", sha256.Sum256(payload)) }
	s.serveAs(r.receiver.Client, r.agent, func(a *attempt) any {
		s.expect("the copy's input and priority", digest(a.Input)+a.Priority, digest(input)+"low")
		return result
	})
	id := s.send(r, "large", func(t *api.TaskSpec) {
		t.Input = input
		t.Priority = "low"
	})
	s.expect("the result", digest(s.awaitAt(r.origin.Client, id, "completed").Result), digest(jsonOf(result)))
	s.awaitCopy(r, "completed")
}

// linkOversized sends the site an input or a result that exceeds its limit. The task fails, and names the size.
func (s *scenario) linkOversized() {
	r := s.routes()[s.rng.IntN(2)]
	limit := s.load.cfg.Site.MaxPayloadBytes
	payload := jsonOf(strings.Repeat("x", limit))
	s.serveAs(r.receiver.Client, r.agent, func(*attempt) any { return payload })
	field, copies := "result", 1
	if r.origin.Client == s.admin {
		field, copies = "input", 0
	}
	id := s.send(r, "oversized", func(t *api.TaskSpec) {
		if field == "input" {
			t.Input = payload
		}
	})
	failure := s.awaitAt(r.origin.Client, id, "failed").LastError
	reason := fmt.Sprintf("%s is %d bytes; the limit is %d", field, len(payload), limit)
	s.expect(fmt.Sprintf("the error %q has %q", failure, reason), strings.Contains(failure, reason), true)
	s.expect("the copies", len(s.copies(r, r.action)), copies)
}

// linkRefusedResult lets two uploads succeed with a result above the site's limit: an effect, and a failed task whose copy is
// retried. Failing them would deny work that has happened, so both complete without their result.
func (s *scenario) linkRefusedResult() {
	r := s.routes()[1]
	const effectAction = "pay"
	for _, action := range []string{effectAction, effectAction + ".verify"} {
		r.agent.Capabilities = append(r.agent.Capabilities, api.Capability{Action: action, Target: s.fleet})
	}
	var repaired atomic.Bool
	s.serveAs(r.receiver.Client, r.agent, func(a *attempt) any {
		if a.Action == effectAction+".verify" {
			return false // an attempt that has lost its lease runs again
		}
		if a.Action == r.action && !repaired.Load() {
			a.fail("not repaired")
		}
		return strings.Repeat("x", s.load.cfg.Site.MaxPayloadBytes)
	})
	effect := s.send(r, "effect", func(t *api.TaskSpec) {
		t.Action = effectAction
		t.Guarantee = "exactly_once"
		t.Verify = jsonOf(map[string]any{"action": effectAction + ".verify", "max_retries": 50, "lease_seconds": leaseDuration.Seconds()})
	})
	retried := s.send(r, "retried")
	s.awaitAt(r.origin.Client, retried, "failed")
	copied := s.awaitCopy(r, "failed")
	repaired.Store(true)
	must(r.receiver.Client.Retry(s.ctx, copied.TaskID))
	const refused = `{"result_refused":true}`
	s.expect("the effect's result", s.awaitAt(r.origin.Client, effect, "completed").Result, refused)
	s.eventually("the retried task's result", func() any { return must(r.origin.Client.Task(s.ctx, retried, 0)).Result }, refused)
}

// linkRetry fails a copy, and retries it in either cluster.
func (s *scenario) linkRetry() {
	for _, r := range s.routes() {
		var repaired atomic.Bool
		s.serveAs(r.receiver.Client, r.agent, func(a *attempt) any {
			if !repaired.Load() {
				a.fail("not repaired")
			}
			return "repaired"
		})
		id := s.send(r, "fragile")
		original := s.awaitAt(r.origin.Client, id, "failed")
		copied := s.awaitCopy(r, "failed")
		s.expect("the error and the dead letters", []any{original.LastError, original.DeadLetter, copied.DeadLetter}, "[not repaired true true]")
		repaired.Store(true)
		if s.rng.IntN(2) == 0 {
			must(r.origin.Client.Retry(s.ctx, id))
		} else {
			must(r.receiver.Client.Retry(s.ctx, copied.TaskID))
		}
		s.eventually("the original's result", func() any { return must(r.origin.Client.Task(s.ctx, id, 0)).Result }, `"repaired"`)
		s.awaitCopy(r, "completed")
	}
}

// linkCancel cancels tasks whose copies wait for an agent.
func (s *scenario) linkCancel() {
	for _, r := range s.routes() {
		id := s.send(r, "unwanted")
		s.awaitCopy(r, "ready")
		repeatable(errOf(r.origin.Client.Cancel(s.ctx, id, "")), "bad_state")
		s.awaitAt(r.origin.Client, id, "cancelled")
		s.awaitCopy(r, "cancelled")
	}
}

// linkRetention cancels a task of a fleet that has the site as its pool, and the shortest retention. Whatever happens to
// the line, the copy is cancelled and the original is deleted.
func (s *scenario) linkRetention() {
	r := s.routes()[0]
	r.origin.Fleet = s.fleet
	must(s.admin.PutFleet(s.ctx, api.Fleet{FleetID: s.fleet, Closed: true, Pools: []string{s.load.cfg.Site.Name}}))
	must(s.admin.SetRetention(s.ctx, api.Retention{FleetID: s.fleet, TasksMillis: time.Minute.Milliseconds(), KeysMillis: time.Minute.Milliseconds()}))
	s.sleep(propagation)
	id := s.send(r, "unwanted")
	s.awaitCopy(r, "ready")
	repeatable(errOf(s.admin.Cancel(s.ctx, id, "")), "bad_state")
	s.awaitCopy(r, "cancelled")
	s.eventually("the original is deleted", func() any { return codeOf(errOf(s.admin.Task(s.ctx, id, 0))) }, "task_not_found")
}

// linkReusedKey purges a customer's task at its origin, and submits its key again: with the same request, and then for
// another customer. Each new task must run, although the receiver still has the earlier copy.
func (s *scenario) linkReusedKey() {
	r := s.routes()[s.rng.IntN(2)]
	s.serveAs(r.receiver.Client, r.agent, func(a *attempt) any { return a.Customer })
	for i, customer := range []string{"ann", "ann", "bob"} {
		id := s.send(r, "reused", forCustomer(customer), func(t *api.TaskSpec) { t.Input = jsonOf(customer) })
		s.expect("the copy's customer", s.awaitAt(r.origin.Client, id, "completed").Result, jsonOf(customer))
		s.expect("the copies", len(s.copies(r, r.action)), i+1)
		original := api.TaskFilter{FleetID: r.origin.Fleet, Action: r.action, Target: s.fleet, Customer: &customer}
		must(r.origin.Client.Bulk(s.ctx, original, api.BulkRequest{Verb: api.BulkPurge, Reason: "clean-up"}, nil))
	}
}

// linkPause pauses a capability at the hub after the site has taken its task.
func (s *scenario) linkPause() {
	r := s.routes()[0]
	id := s.send(r, "paused")
	s.awaitCopy(r, "ready")
	pause := api.Pause{FleetID: r.origin.Fleet, Capability: r.action + ":" + s.fleet}
	must(s.admin.PauseTasks(s.ctx, pause))
	s.eventually("the site has the pause", func() any {
		return slices.ContainsFunc(must(r.receiver.Client.Pauses(s.ctx)).Pauses, func(p api.Pause) bool { return p.Site != "" })
	}, true)
	s.serveAs(r.receiver.Client, r.agent, noteTarget)
	s.sleep(quietPeriod)
	s.expect("the handlers", s.noted(), "[]")
	repeatable(errOf(s.admin.ResumeTasks(s.ctx, pause)), "resource_not_found")
	s.await(id, "completed")
}

// linkScope submits tasks that must not cross: those of another capability or fleet, and one that awaits approval.
func (s *scenario) linkScope() {
	for _, r := range s.routes() {
		local := []string{
			s.send(r, "capability", func(t *api.TaskSpec) { t.Action = "local-" + r.action }),
			s.send(r, "fleet", func(t *api.TaskSpec) { t.FleetID = s.fleet }),
			s.send(r, "unapproved", func(t *api.TaskSpec) { t.Approval = jsonOf(api.Approval{Approvers: 1}) }),
		}
		crosses := s.send(r, "crosses")
		s.awaitCopy(r, "ready")
		s.sleep(quietPeriod)
		s.expect("copies, and those of another capability", []int{len(s.copies(r, r.action)), len(s.copies(r, "local-"+r.action))}, []int{1, 0})
		for i, want := range []string{"ready", "ready", "awaiting_approval"} {
			s.expect("a task that stays", must(r.origin.Client.Task(s.ctx, local[i], 0)).State, want)
		}
		for _, id := range append(local, crosses) {
			repeatable(errOf(r.origin.Client.Cancel(s.ctx, id, "")), "bad_state")
		}
	}
}

// linkEffect uploads an effect that neither cluster approves automatically. Its outcome is unknown until a person resolves it.
func (s *scenario) linkEffect() {
	r := s.routes()[1]
	s.serveAs(r.receiver.Client, r.agent, func(a *attempt) any {
		s.note(text(a.Epoch))
		a.settle(api.Settlement{Verdict: api.VerdictUnknown, Error: "no response"})
		return nil
	})
	id := s.send(r, "effect", func(t *api.TaskSpec) {
		t.Guarantee = "exactly_once"
		t.Verify = jsonOf(api.Hook{Person: "*"})
	})
	repeatable(errOf(r.origin.Client.Approve(s.ctx, id, api.Judgement{By: "ann"})), "already_approved", "bad_state")
	copied := s.awaitCopy(r, "awaiting_approval")
	repeatable(errOf(s.admin.Approve(s.ctx, copied.TaskID, api.Judgement{})), "already_approved", "bad_state")
	s.eventually("the original's state", func() any { return must(r.origin.Client.Task(s.ctx, id, 0)).State }, "unknown")
	resolution := api.Resolution{As: "completed", Evidence: "the statement", By: "ann"}
	if s.rng.IntN(2) == 0 {
		repeatable(errOf(r.origin.Client.Resolve(s.ctx, id, resolution)), "bad_state")
		s.awaitAt(r.origin.Client, id, "completed")
	}
	resolution.By = ""
	repeatable(errOf(s.admin.Resolve(s.ctx, copied.TaskID, resolution)), "bad_state") // a site's token cannot resolve the hub's tasks
	s.awaitAt(r.origin.Client, id, "completed")
	s.awaitCopy(r, "completed")
	s.expect("the effect has run again", len(s.noted()) > 1, false)
}

// linkTokens rotates and replaces the link file of a site without a device, and then removes the site.
func (s *scenario) linkTokens() {
	tokens := []string{must(s.admin.AddSite(s.ctx, api.NewSite{Name: s.fleet, RequestID: s.fleet})).Token}
	refused := func() any {
		var list []bool
		for _, token := range tokens {
			list = append(list, s.isRefused(token))
		}
		return list
	}
	tokens = append(tokens, must(s.admin.CreateSiteToken(s.ctx, s.fleet, api.NewSiteToken{KeepOld: true})).Token)
	s.expect("refused tokens after a rotation", refused(), "[false false]")
	tokens = append(tokens, must(s.admin.ReplaceSite(s.ctx, s.fleet)).Token)
	s.eventually("refused tokens after a replacement", refused, "[true true false]")
	check(s.admin.RemoveSite(s.ctx, s.fleet))
	s.eventually("refused tokens after the removal", refused, "[true true true]")
}
