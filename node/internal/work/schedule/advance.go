package schedule

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/schedule/cron"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// capacityPause is the wait, in seconds, before a task that a quota or a full node rejected is submitted again.
const capacityPause = 1

// step is the work of one round on one schedule.
type step struct {
	*job
	version uint64 // of the cursor that was read
	plan    *plan  // nil once there is nothing left to write
}

// advance plans and commits one step for each job, and sets its next wake-up time.
func (r *runner) advance(m *route.TaskMachine, jobs []*job, nowMillis int64) {
	at := situation{now: nowMillis / 1000, uptime: int64(r.Cfg.Now().Sub(r.started) / time.Second), cluster: r.cluster(),
		unfinished: func(task ledger.TaskID) bool {
			t, ok, err := m.Peek(task)
			return err != nil || ok && !t.State.Terminal()
		}}
	m.View(func(t *task.Tasks) { at.lostUntil = t.LostUntilMillis() / 1000 })
	var steps []*step
	byAuthor := map[submitter][]*step{}
	for _, j := range jobs {
		j.wake = nowMillis + retryPause.Milliseconds() // unless the step succeeds
		var c task.ScheduleCursor
		m.View(func(t *task.Tasks) { c = t.ScheduleCursor(j.Fleet, j.Name) })
		old, e := readProgress(&c)
		if e != nil {
			r.Cfg.Logger.Error("cannot run a schedule", "layer", "L5", "error", e)
			j.wake = cron.Never
			continue
		}
		old.Submitted = max(old.Submitted, j.submitted)
		s := &step{j, c.Version, j.plan(old, at)}
		if steps = append(steps, s); s.plan.fire != 0 {
			byAuthor[j.submitter()] = append(byAuthor[j.submitter()], s)
		}
	}
	var group contain.Group
	for by, list := range byAuthor {
		group.Go(func() { r.submit(by, list) })
	}
	group.Wait()
	r.write(steps)
}

// submit creates the tasks of one author's steps, each together with its progress. A step whose task was not
// created keeps a plan if there is an outcome to write.
func (r *runner) submit(by submitter, steps []*step) {
	var specs []api.TaskSpec
	var sent []*step
	for _, s := range steps {
		if by.Shared && r.fleets.IsClosed(s.Fleet) {
			s.plan = s.plan.rejected(problem.FleetClosed(s.Fleet))
			continue
		}
		specs, sent = append(specs, s.taskAt(s.id, s.local(s.plan.fire), &r.Limits)), append(sent, s)
	}
	ctx := api.WithCaller(r.Ctx, api.Caller{Name: by.Name, Known: by.Known, Fleet: by.Fleet})
	ctx = tasks.WithProvenance(ctx, new(ledger.DecodeProvenance([]byte(by.provenance))))
	verdicts, err := r.tasks.SubmitWithin(tasks.WithStatedCustomers(ctx), specs, func(i int, task ledger.Command) ledger.Command {
		sent[i].plan.sent = r.Cfg.Clock.Calendar().Unix()
		c := r.command(sent[i], sent[i].plan.fired(spec.DeclaredID(task)))
		c.Task = task.Append(nil)
		return c
	})
	for i, s := range sent {
		s.submitted = r.Cfg.Clock.Calendar().Unix()
		if err != nil {
			s.plan = s.afterRejection(problem.From(err))
			continue
		}
		task, _ := ledger.ParseTaskID(verdicts[i].TaskID)
		switch v := verdicts[i]; {
		case v.Error != nil:
			s.plan = s.afterRejection(v.Error)
		case v.Replayed: // a client has submitted this very task
			s.plan = s.plan.fired(task)
		default:
			s.plan = s.plan.fired(task)
			r.finish(s)
		}
	}
}

// afterRejection returns the plan that records a rejection, or nil to submit the task again. If the error hides a
// commit, the cursor's version rejects either.
func (s *step) afterRejection(e *api.Error) *plan {
	p := s.plan
	if e.Status != http.StatusTooManyRequests && e.Status != http.StatusInsufficientStorage {
		if e.Status >= http.StatusInternalServerError && e.Retry != api.RetryNo {
			return nil // an outage, to which the missed policy applies
		}
		return p.rejected(e)
	}
	if s.refused != p.fire {
		s.refused, s.refusedSince = p.fire, p.now
	}
	retry, following := p.now+capacityPause, s.times.Next(p.fire)
	behind := s.Missed == api.MissedAll && following <= s.refusedSince
	if retry > s.refusedSince+lateLimit || !behind && retry >= following || s.Missed == api.MissedNone && retry >= p.fire+lateLimit {
		return p.rejected(e)
	}
	s.wake = retry * 1000
	return nil
}

// write commits the plans that create no task.
func (r *runner) write(steps []*step) {
	var cmds []ledger.Command
	var sent []*step
	for _, s := range steps {
		switch {
		case s.plan == nil:
		case s.plan.changed:
			cmds, sent = append(cmds, r.command(s, s.plan)), append(sent, s)
		default:
			r.finish(s)
		}
	}
	if len(cmds) == 0 {
		return
	}
	for i, a := range r.Do(r.Ctx, r.shard, cmds) {
		if a.Err == nil && a.Outcome.Code == ledger.OK {
			r.finish(sent[i])
		}
	}
}

func (r *runner) command(s *step, p *plan) *task.ScheduleAdvance {
	stored := p.progress
	if r.FormatOf(r.shard) < ledger.Format8 {
		stored.Restored = nil
	}
	state, _ := json.Marshal(&stored) // plain fields always marshal
	c := &task.ScheduleAdvance{Term: r.term,
		ScheduleCursor: task.ScheduleCursor{Fleet: s.Fleet, Name: s.Name, Version: s.version, Failing: p.Rejection != "", State: state}}
	for _, e := range p.news {
		if e.Outcome != api.FiringFired {
			c.Skips = append(c.Skips, e.String())
		}
	}
	return c
}

// finish counts the outcomes of a committed step, and sets the job's next wake-up time.
func (r *runner) finish(s *step) {
	p := s.plan
	for _, e := range p.news {
		r.metrics.times.WithLabelValues(e.Outcome).Add(float64(e.Count))
		switch {
		case e.Outcome == api.FiringFired:
			r.metrics.delay.Observe(max(r.Cfg.Clock.Calendar().Sub(time.Unix(e.At, 0)).Seconds(), 0))
		case e.Outcome == api.FiringRejected && p.Recent[0].Count == 1: // once for each series
			r.Cfg.Logger.Warn("a schedule's task was rejected", "layer", "L5", "fleet", s.Fleet, "schedule", s.Name, "code", e.Reason)
		}
	}
	switch next := s.next(&p.progress, p.now, 0); {
	case p.blocked:
	case s.Paused || next == cron.Never:
		s.wake = cron.Never
	default:
		s.wake = next * 1000
	}
	s.plan = nil
}
