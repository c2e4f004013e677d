package scenarios

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

const (
	tick     = 2 * time.Second
	tickCron = "*/2 * * * * *"
)

// period is the time between a request and its response, in which the request takes effect.
type period struct{ from, to time.Time }

func timed(request func()) period {
	from := time.Now()
	request()
	return period{from, time.Now()}
}

// tickSchedule returns a schedule of tasks whose target is its name.
func (s *scenario) tickSchedule(name, missed, overlap string) api.Schedule {
	task := s.spec(name)
	task.IdempotencyKey = ""
	return api.Schedule{FleetID: s.fleet, Name: name, Cron: tickCron, Missed: missed, Overlap: overlap, Task: task}
}

// firings returns the scheduled times of the tasks with a target, in order. It expects each only once.
func (s *scenario) firings(target string) (times []time.Time) {
	for _, t := range s.list(api.TaskFilter{Target: target}) {
		var about struct{ Schedule api.ScheduledTime }
		check(json.Unmarshal(t.Context, &about))
		s.expect("a time has fired twice", slices.ContainsFunc(times, about.Schedule.At.Equal), false)
		times = append(times, about.Schedule.At)
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}

// awaitFiring waits until a time after the present has fired, and returns the latest time that has.
func (s *scenario) awaitFiring(target string) (latest time.Time) {
	now := time.Now()
	s.eventually("a further firing of "+target, func() any {
		for _, latest = range s.firings(target) {
			s.expect("a time has fired early", latest.After(time.Now()), false)
		}
		return latest.After(now)
	}, true)
	return latest
}

// scheduleTimes pauses, resumes, changes and deletes a schedule that catches up on all its times.
func (s *scenario) scheduleTimes() {
	schedule := s.tickSchedule("old", api.MissedAll, api.OverlapAllow)
	ref := api.ScheduleRef{FleetID: s.fleet, Name: schedule.Name}
	created := timed(func() { must(s.admin.PutSchedule(s.ctx, schedule)) })
	s.sleep(3 * tick)
	must(s.admin.PutSchedule(s.ctx, schedule)) // changes nothing
	beforePause := s.awaitFiring("old")
	paused := timed(func() { must(s.admin.PauseSchedule(s.ctx, ref)) })
	s.sleep(2 * tick)
	resumed := timed(func() { must(s.admin.ResumeSchedule(s.ctx, ref)) })
	s.sleep(tick)
	s.awaitFiring("old")
	schedule.Task.Target = "new"
	changed := timed(func() { must(s.admin.PutSchedule(s.ctx, schedule)) })
	s.sleep(tick)
	beforeRemoval := s.awaitFiring("new")
	removed := timed(func() { check(s.admin.RemoveSchedule(s.ctx, s.fleet, schedule.Name)) })
	s.sleep(2 * tick)
	old := s.firings("old")
	all := slices.Concat(old, s.firings("new"))
	s.expect("a time after the change has fired the old task", old[len(old)-1].After(changed.to), false)
	for at := created.from.Truncate(tick).Add(-tick); at.Before(time.Now()); at = at.Add(tick) {
		within := func(from, to time.Time) bool { return at.After(from) && !at.After(to) }
		tasks := len(slices.DeleteFunc(slices.Clone(all), func(t time.Time) bool { return !t.Equal(at) }))
		subject := "tasks for " + at.Format(time.TimeOnly)
		switch {
		case within(created.to, beforePause), within(resumed.to, beforeRemoval):
			s.expect(subject, tasks, 1)
		case within(paused.to, resumed.from), !within(created.from, removed.to):
			s.expect(subject, tasks, 0)
		}
	}
}

// scheduleMissed accounts for every time of the schedules that may skip some.
func (s *scenario) scheduleMissed() {
	policies := []string{api.MissedLast, api.MissedNone}
	for _, missed := range policies {
		must(s.admin.PutSchedule(s.ctx, s.tickSchedule(missed, missed, api.OverlapAllow)))
	}
	s.sleep(15 * tick) // long enough to meet an outage
	for _, missed := range policies {
		s.awaitFiring(missed)
		progress := must(s.admin.Schedule(s.ctx, s.fleet, missed))
		check(s.admin.RemoveSchedule(s.ctx, s.fleet, missed))
		fired := s.firings(missed)
		for i, entry := range progress.Recent {
			hasTask := slices.ContainsFunc(fired, entry.At.Equal)
			s.expect("the time with the outcome "+entry.Outcome+" has a task", hasTask, entry.Outcome == api.FiringFired)
			if i > 0 {
				later := progress.Recent[i-1]
				s.expect("the gap between two outcomes", later.At.Sub(entry.At), time.Duration(later.Count)*tick)
			}
		}
	}
}

// scheduleOverlap keeps a schedule's first task open. No other may be created until it has ended.
func (s *scenario) scheduleOverlap() {
	schedule := s.tickSchedule("single", []string{api.MissedLast, api.MissedNone}[s.rng.IntN(2)], api.OverlapSkip)
	must(s.admin.PutSchedule(s.ctx, schedule))
	for want := 1; want <= 2; want++ {
		s.eventually("a further task", func() any { return len(s.firings("single")) >= want }, true)
		s.sleep(3 * tick)
		s.expect("the tasks", len(s.firings("single")), want)
		s.cancel(s.list(api.TaskFilter{States: []string{"ready"}})[0].TaskID)
	}
	check(s.admin.RemoveSchedule(s.ctx, s.fleet, schedule.Name))
}

// scheduleCatchUp runs one task at a time for all times of a schedule. Only a task that was submitted before a time may
// overlap it, so the times of an outage must wait for the late tasks.
func (s *scenario) scheduleCatchUp() {
	s.serve(noteTarget)
	schedule := s.tickSchedule("each", api.MissedAll, api.OverlapSkip)
	schedule.Cron = "* * * * * *" // a failover makes several times late
	must(s.admin.PutSchedule(s.ctx, schedule))
	for range 8 { // long enough to meet an outage
		s.sleep(2 * tick)
		for _, entry := range must(s.admin.Schedule(s.ctx, s.fleet, schedule.Name)).Recent {
			if entry.Outcome == api.FiringFired {
				continue
			}
			s.expect("the reason why a time has not fired", entry.Reason, api.SkipOverlap)
			first := *cmp.Or(entry.FirstAt, &entry.At)
			submitted := time.UnixMilli(must(ledger.ParseTaskID(entry.TaskID)).Millis())
			s.expect(fmt.Sprintf("the task that overlaps %v was submitted at %v, and so is late", first, submitted), submitted.After(first.Add(time.Second)), false)
		}
	}
	s.awaitFiring(schedule.Name)
	check(s.admin.RemoveSchedule(s.ctx, s.fleet, schedule.Name))
}

// scheduleBackfill triggers past times of a customer's yearly schedule. Each time has one task, apart from an extra run.
func (s *scenario) scheduleBackfill() {
	schedule := s.tickSchedule("yearly", api.MissedNone, api.OverlapSkip)
	schedule.Cron = "0 0 1 7 *"
	schedule.Task.Customer = "ann"
	s.serve(func(a *attempt) any {
		var about struct{ Schedule api.ScheduledTime }
		check(json.Unmarshal(a.Context, &about))
		return fmt.Sprint(a.Customer, " ", about.Schedule.At.Year())
	})
	must(s.admin.PutSchedule(s.ctx, schedule))
	trigger := func(year, day int, extra bool) (api.SubmitVerdict, error) {
		at := time.Date(year, time.July, day, 0, 0, 0, 0, time.UTC)
		return s.admin.TriggerSchedule(s.ctx, api.ScheduleTrigger{FleetID: s.fleet, Name: schedule.Name, Time: &at, Extra: extra})
	}
	first := must(trigger(1990, 1, false)).TaskID
	second := must(trigger(1991, 1, false)).TaskID
	extra := must(trigger(1990, 1, true)).TaskID
	s.expect("an extra run is the time's own task", extra == first, false)
	s.awaitResult(first, "ann 1990")
	s.awaitResult(second, "ann 1991")
	s.awaitResult(extra, "ann 1990")
	s.expect("repeated triggers", []string{must(trigger(1990, 1, false)).TaskID, must(trigger(1990, 1, true)).TaskID}, []string{first, extra})
	s.expectRefusal("a time that the schedule lacks", errOf(trigger(1990, 2, false)), "invalid_schedule")
	s.expectRefusal("a future time", errOf(trigger(2990, 1, false)), "invalid_schedule")
	check(s.admin.RemoveSchedule(s.ctx, s.fleet, schedule.Name))
}
