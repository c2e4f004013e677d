package scenarios

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// pause pauses a capability and a task tree, and later the fleet. A task starts only when no pause covers it.
func (s *scenario) pause() {
	s.serve(func(a *attempt) any {
		if a.Target == "parent" {
			a.wait(a.child("child"))
		}
		if a.Target == "child" {
			a.wait(signalStep("end#1"))
		}
		return noteTarget(a)
	})
	parent := s.submit("parent")
	child := s.awaitStep(parent, "child").TaskID
	s.eventually("the suspension", func() any { return s.task(child).Suspended }, true)
	byCapability := api.Pause{FleetID: s.fleet, Capability: action + ":paused-*"}
	byTask := api.Pause{TaskID: parent}
	byFleet := api.Pause{FleetID: s.fleet}
	for _, p := range []api.Pause{byCapability, byTask, byFleet} {
		must(s.admin.PauseTasks(s.ctx, p))
	}
	s.sleep(propagation)
	s.signal(child, "end", true)
	paused := s.submit("paused-task")
	s.eventually("a submission names the pause", func() any { return must(s.admin.Submit(s.ctx, s.spec("paused-task"))).Paused != "" }, true)
	free := s.submit("free")
	for _, stage := range []struct {
		pause      api.Pause
		ran, freed string
	}{{byFleet, "[]", free}, {byCapability, "[free]", paused}, {byTask, "[free paused-task]", parent}} {
		s.sleep(quietPeriod)
		s.expect("the handlers", s.noted(), stage.ran)
		repeatable(errOf(s.admin.ResumeTasks(s.ctx, stage.pause)), "resource_not_found")
		s.await(stage.freed, "completed")
	}
}

// limit queues tasks behind a missing limit, behind a suspended task of their key, and behind a rate.
func (s *scenario) limit() {
	s.serve(func(a *attempt) any {
		s.note(a.Target)
		if a.Target == "holder" {
			a.wait(signalStep("end#1"))
		}
		return true
	})
	under := func(name, key string) func(*api.TaskSpec) {
		return func(t *api.TaskSpec) { t.Limit = &api.TaskLimit{Name: name, Key: key} }
	}
	holder := s.submit("holder", under("slots", "a"))
	s.expect("a task without its limit", s.states(holder), "submitted")
	must(s.admin.PutLimit(s.ctx, api.Limit{FleetID: s.fleet, Name: "slots", RunningEach: 1, Unfinished: true}))
	s.awaitStep(holder, "end#1")
	dropped := s.submit("dropped", under("slots", "a"))
	normal := s.submit("normal", under("slots", "a"))
	s.submit("urgent", under("slots", "a"), func(t *api.TaskSpec) { t.Priority = "high" })
	s.await(s.submit("other", under("slots", "b")), "completed")
	s.cancel(dropped)
	usage := func() any {
		u := must(s.admin.Limit(s.ctx, s.fleet, "slots")).Usage
		if u == nil { // a shard has no leader
			return nil
		}
		return []int{u.Running, u.Waiting}
	}
	s.eventually("running and waiting tasks", usage, []int{1, 2})
	s.expect("the handlers while the slot is taken", s.noted(), "[holder other]")
	s.signal(holder, "end", true)
	s.await(normal, "completed")
	s.expect("the handlers", s.noted(), "[holder other urgent normal]")
	s.eventually("running and waiting tasks", usage, []int{0, 0})

	rate := api.Limit{FleetID: s.fleet, Name: "rate", Starts: 1, PerSeconds: time.Hour.Seconds()}
	must(s.admin.PutLimit(s.ctx, rate))
	first := s.submit("first", under("rate", "a"))
	second := s.submit("second", under("rate", "b"))
	s.sleep(quietPeriod)
	s.expect("both tasks have started", s.hasNoted("first") && s.hasNoted("second"), false)
	rate.Starts = 100
	must(s.admin.PutLimit(s.ctx, rate))
	s.await(first, "completed")
	s.await(second, "completed")
}

// limitRounds lets a task return the only slot of its limit at each of many sleeps. The messages about its earlier
// requests for that slot may arrive late.
func (s *scenario) limitRounds() {
	const sleeps = 12
	must(s.admin.PutLimit(s.ctx, api.Limit{FleetID: s.fleet, Name: "slot", Running: 1}))
	s.serve(func(a *attempt) any {
		var naps []api.StepRequest
		for i := range sleeps {
			naps = append(naps, api.StepRequest{Name: fmt.Sprint("nap-", i), DueInSeconds: new(float64(i + 1))})
		}
		finished := 0
		for _, nap := range a.save(naps...) {
			if nap.State == api.StepDone {
				finished++
			}
		}
		a.waitFor(min(finished+1, sleeps), naps...)
		if finished < sleeps { // another sleep has just ended
			a.waitFor(sleeps, naps...)
		}
		return true
	})
	s.awaitResult(s.submit("main", func(t *api.TaskSpec) { t.Limit = &api.TaskLimit{Name: "slot"} }), true)
	s.eventually("the slot is free", func() any {
		usage := must(s.admin.Limit(s.ctx, s.fleet, "slot")).Usage
		return usage != nil && usage.Running+usage.Waiting == 0
	}, true)
}

// pool serves a closed fleet through its pool. Neither a shared agent nor another fleet's may get its tasks.
func (s *scenario) pool() {
	pool := s.fleet + ".pool"
	must(s.admin.PutFleet(s.ctx, api.Fleet{FleetID: s.fleet, Closed: true, Pools: []string{pool}}))
	s.sleep(propagation)
	start := func(m api.Manifest) {
		m.Capabilities = []api.Capability{{Action: s.fleet, Target: "*"}}
		s.serveAs(s.admin, m, func(a *attempt) any {
			s.note(a.agent)
			return a.agent
		})
	}
	start(api.Manifest{AgentID: s.fleet + ".shared"})
	start(api.Manifest{AgentID: s.fleet + ".stranger", FleetID: s.fleet + ".stranger", Dedicated: true})
	id := s.submit("main", func(t *api.TaskSpec) { t.Action = s.fleet })
	s.sleep(quietPeriod)
	start(api.Manifest{AgentID: pool, FleetID: pool, Dedicated: true})
	s.awaitResult(id, pool)
	s.expect("the agents that got the task", s.noted(), []string{pool})
}

// isolation uses the tokens of another fleet and of a lower role, and then a revoked token.
func (s *scenario) isolation() {
	other := s.fleet + ".other"
	token := must(s.admin.CreateToken(s.ctx, api.NewToken{Name: other, Roles: []string{api.RoleAdmin}, FleetID: other}))
	stranger := s.connect(client.Config{Token: token.Token})
	id := s.submit("main")
	schedule := api.Schedule{FleetID: s.fleet, Name: "yearly", Cron: "@yearly", Task: api.TaskSpec{Action: action, Target: "tick"}}
	s.expectRefusal("another fleet's task", errOf(stranger.Task(s.ctx, id, 0)), "task_not_found")
	s.expectRefusal("another fleet's steps", errOf(stranger.Steps(s.ctx, id, 0, 0)), "task_not_found")
	s.expectRefusal("another fleet's signal", errOf(stranger.Signal(s.ctx, id, api.SignalRequest{Name: "end"})), "task_not_found")
	s.expectRefusal("another fleet's cancellation", errOf(stranger.Cancel(s.ctx, id, "")), "task_not_found")
	s.expectRefusal("a submission to another fleet", errOf(stranger.Submit(s.ctx, s.spec("foreign"))), "fleet_not_yours")
	s.expectRefusal("a schedule in another fleet", errOf(stranger.PutSchedule(s.ctx, schedule)), "fleet_not_yours")
	s.expect("tasks that the stranger lists", len(must(stranger.Tasks(s.ctx, api.TaskFilter{})).Tasks), 0)
	s.expect("schedules that the stranger lists", len(must(stranger.Schedules(s.ctx, api.ScheduleFilter{})).Schedules), 0)
	s.expectRefusal("a viewer's cancellation", errOf(s.as("viewer", api.RoleViewer).Cancel(s.ctx, id, "")), "role_missing")
	s.expect("the task", s.states(id), "ready")
	s.cancel(id)
	check(s.admin.RevokeToken(s.ctx, token.ID))
	revoked := func() any { return s.isRefused(token.Token) }
	s.eventually("the revoked token is refused", revoked, true)
	s.kept = append(s.kept, keptRead{"the refusal of a revoked token", "true", revoked})
}

// isRefused reports whether the cluster rejects a token itself, rather than the request that it makes.
func (s *scenario) isRefused(token string) bool {
	c := s.load.cfg.Client(client.Config{Token: token})
	defer c.Close()
	return codeOf(errOf(c.Tasks(s.ctx, api.TaskFilter{}))) == "token_refused"
}

// settings creates, replaces and deletes records of the control shard. What remains must outlast the faults.
func (s *scenario) settings() {
	other := s.fleet + ".other"
	for i, fleet := range []string{s.fleet, other, s.fleet} {
		must(s.admin.PutFleet(s.ctx, api.Fleet{FleetID: fleet, Weight: 2 + i}))
		must(s.admin.PutLimit(s.ctx, api.Limit{FleetID: fleet, Name: "limit", Running: 2 + i}))
		must(s.admin.SetRetention(s.ctx, api.Retention{FleetID: fleet, TasksMillis: int64(2+i) * day.Milliseconds()}))
		must(s.admin.SetReservationRule(s.ctx, api.ReservationRule{FleetID: fleet, Strict: true}))
	}
	check(s.admin.RemoveLimit(s.ctx, other, "limit"))
	check(s.admin.RemoveRetention(s.ctx, other))
	check(s.admin.RemoveReservationRule(s.ctx, other))
	must(s.admin.DisableFleet(s.ctx, other))
	for fleet, want := range map[string]string{s.fleet: "weight 4, disabled false, limits [4], days [4], strict true", other: "weight 3, disabled true, limits [], days [], strict false"} {
		read := func() any { return s.describeSettings(fleet) }
		s.expect("the settings of "+fleet, read(), want)
		s.keep("the settings of "+fleet, read)
	}
	s.sleep(propagation)
	s.expectRefusal("a submission to a disabled fleet", errOf(s.admin.Submit(s.ctx, api.TaskSpec{FleetID: other, Action: action, Target: "main"})), "fleet_disabled")
}

func (s *scenario) describeSettings(fleet string) string {
	var limits []int
	for _, limit := range must(s.admin.Limits(s.ctx, api.LimitFilter{FleetID: fleet})).Limits {
		limits = append(limits, limit.Running)
	}
	var days []int64
	for _, r := range must(s.admin.Retentions(s.ctx)).Retentions {
		if r.FleetID == fleet {
			days = append(days, r.TasksMillis/day.Milliseconds())
		}
	}
	record := must(s.admin.Fleet(s.ctx, fleet))
	strict := must(s.admin.ReservationRule(s.ctx, fleet)).Strict
	return fmt.Sprintf("weight %d, disabled %v, limits %v, days %v, strict %v", record.Weight, record.Disabled, limits, days, strict)
}
