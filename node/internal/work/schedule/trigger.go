package schedule

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/schedule/cron"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Trigger submits one run of a schedule. The caller is its submitter, so it passes the rules and the quota that the
// caller's own tasks pass. The caller must also be allowed to change and to resume the schedule.
func (s *Service) Trigger(ctx context.Context, in api.ScheduleTrigger) (api.SubmitVerdict, error) {
	one, p, err := s.load(ctx, idOf(in.FleetID, in.Name))
	if err == nil {
		err = s.MayChange(ctx, one.resource().Object())
	}
	if err == nil {
		err = one.checkRelease(one.id, authorOf(ctx))
	}
	switch {
	case err != nil:
		return api.SubmitVerdict{}, err
	case in.Time == nil:
		return s.submitExtra(ctx, one, s.Cfg.Clock.Calendar())
	case in.Extra:
		return s.submitExtra(ctx, one, *in.Time)
	}
	if e := one.checkPast(*in.Time, s.now()); e != nil {
		return api.SubmitVerdict{}, e
	}
	at := in.Time.Unix()
	for _, e := range p.Recent { // retention may have deleted the key, or the task may have changed
		if e.At == at && e.Outcome == api.FiringFired {
			return api.SubmitVerdict{TaskID: e.TaskID, Replayed: true}, nil
		}
	}
	verdict, err := s.submitAsCaller(ctx, one, one.taskAt(one.id, one.local(at), &s.Limits))
	if err != nil {
		return verdict, err
	}
	return verdict, s.markTriggered(ctx, one, p.restoredSpans(), at) // a retry replays the task
}

// load returns a schedule and its present progress.
func (s *Service) load(ctx context.Context, x id) (*schedule, *progress, error) {
	stored, err := s.find(ctx, x)
	if err != nil {
		return nil, nil, err
	}
	one, e := decode(stored)
	if e != nil {
		return nil, nil, e
	}
	shard := x.shard(&s.Limits)
	cursors, failed := s.cursors(ctx, []cursorsRequest{{Shard: shard, Schedules: []id{x}}})
	if failed[shard] != nil {
		return nil, nil, failed[shard]
	}
	p, e := readProgress(new(cursors[x]))
	if e != nil {
		return nil, nil, e
	}
	current := &plan{progress: p, now: s.now()}
	current.adopt(one, s.cluster()) // the runner waits while the cluster is paused
	return one, &current.progress, nil
}

// timesWith returns the present timing, or else the replaced one, if it has all the given times. Otherwise it returns nil.
func (s *schedule) timesWith(list ...int64) *cron.Times {
	hasAll := func(times *cron.Times) bool {
		return !slices.ContainsFunc(list, func(t int64) bool { return times.Next(t-1) != t })
	}
	if s.Replaced != nil && slices.Max(list) <= s.Since {
		if times, _, e := s.Replaced.parse(); e == nil && hasAll(times) {
			return times
		}
	}
	if hasAll(s.times) {
		return s.times
	}
	return nil
}

// checkPast returns an error unless at is one of the schedule's times, and has passed.
func (s *schedule) checkPast(at time.Time, now int64) *api.Error {
	shown := at.Format(time.RFC3339Nano)
	if at.Unix() > now {
		return problem.InvalidSchedule.Errorf("time %s is in the future, and its run would replace the regular one", shown).WithHint("omit the time for an extra run")
	}
	if at.Unix() <= 0 || at.Nanosecond() != 0 || s.timesWith(at.Unix()) == nil {
		return problem.InvalidSchedule.Errorf("time %s is not a time of cron %q in zone %s", shown, s.Cron, s.Zone).
			WithHint("use a time that quorate schedule get lists, or omit the time for an extra run")
	}
	return nil
}

// submitExtra submits a run under a key that no scheduled time has.
func (s *Service) submitExtra(ctx context.Context, one *schedule, at time.Time) (api.SubmitVerdict, error) {
	if at.Unix() <= 0 || at.UTC().Year() >= maxYear {
		return api.SubmitVerdict{}, problem.InvalidSchedule.Errorf("time %s is not between 1970 and %d", at.Format(time.RFC3339), maxYear).WithHint("use the present time")
	}
	run := "extra-" + at.UTC().Format(time.RFC3339Nano)
	return s.submitAsCaller(ctx, one, one.taskOfRun(one.id, run, one.local(at.Unix()), &s.Limits))
}

// maxYear is the last year that RFC 3339 can express.
const maxYear = 9999

// submitAsCaller submits a schedule's task. The task keeps the schedule's data classes, and its authors cannot approve it.
func (s *Service) submitAsCaller(ctx context.Context, one *schedule, task api.TaskSpec) (api.SubmitVerdict, error) {
	provenance := tasks.CallerProvenance(ctx)
	provenance.Merge(new(ledger.DecodeProvenance(one.Provenance)), one.submitter().Name)
	ctx = tasks.WithStatedCustomers(ctx)
	verdicts, err := s.tasks.Submit(tasks.WithProvenance(ctx, &provenance), []api.TaskSpec{task})
	if err != nil {
		return api.SubmitVerdict{}, err
	}
	if e := verdicts[0].Error; e != nil {
		return api.SubmitVerdict{}, e
	}
	return verdicts[0], nil
}

// maxTriggered limits the times that a definition lists as triggered while an older one is unreviewed. A further time
// still runs, but is reported until it is triggered again or dismissed.
const maxTriggered = 256

// markTriggered ends the report of a time, if a restore has skipped it.
func (s *Service) markTriggered(ctx context.Context, one *schedule, spans []span, at int64) error {
	skipped := slices.ContainsFunc(spans, func(x span) bool { return x.contains(at) })
	if !skipped || s.FormatOf(spec.ControlShard) < ledger.Format8 {
		return nil
	}
	_, err := s.update(ctx, one.id, false, func(d *definition) (bool, error) {
		if d.Generation != one.Generation || at <= d.Reviewed || slices.Contains(d.Triggered, at) {
			return false, nil
		}
		d.Triggered = append(d.Triggered, at)
		current := *one
		current.Reviewed = d.Reviewed
		current.Triggered = d.Triggered
		through := spans[len(spans)-1].Last
		if left := current.unreviewed(spans, allTimes, 1); len(left) > 0 {
			through = left[0] - 1
		}
		d.review(through)
		return len(d.Triggered) <= maxTriggered, nil
	})
	return err
}

// review records that a person has dealt with all skipped times up to through.
func (d *definition) review(through int64) {
	d.Reviewed = max(d.Reviewed, through)
	d.Triggered = slices.DeleteFunc(d.Triggered, func(t int64) bool { return t <= d.Reviewed })
}

// Dismiss ends the report of the times that a restore has skipped so far. They can still be triggered.
func (s *Service) Dismiss(ctx context.Context, in api.ScheduleRef) (api.Schedule, error) {
	if err := s.RequireFormat(ctx, ledger.Format8, "dismissing scheduled times"); err != nil {
		return api.Schedule{}, err
	}
	one, p, err := s.load(ctx, idOf(in.FleetID, in.Name))
	if err != nil {
		return api.Schedule{}, err
	}
	spans := p.restoredSpans()
	return s.update(ctx, one.id, false, func(d *definition) (bool, error) {
		if len(spans) == 0 || d.Generation != one.Generation {
			return false, nil
		}
		before := d.Reviewed
		d.review(spans[len(spans)-1].Last)
		return d.Reviewed != before, nil
	})
}
