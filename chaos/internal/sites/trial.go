package sites

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/chaos/internal/workload"
)

// stepTimeout limits each step of a case. It allows for a heavily loaded machine.
const stepTimeout = 4 * time.Minute

// trial is one execution of a case. After a step has failed, it skips all further steps, so that a script reads as a
// plain sequence. It belongs to one goroutine.
type trial struct {
	ctx   context.Context
	name  string
	hub   *hub
	sites []*site
	site  *site // the first

	loads    []*crossing.Load
	checks   *tally.Tally // counts the steps
	cleanups []func()
	note     string
	err      error
}

// try runs a case, waits for its tasks, and checks them.
func (h *hub) try(ctx context.Context, c siteCase, sites ...*site) Result {
	t := &trial{ctx: ctx, name: c.name, hub: h, sites: sites, site: sites[0], checks: tally.New("sites", oracle.RuleOperation)}
	h.cfg.Progress.Printf("%s: starting", c.name)
	c.script(t)
	t.finish(t.loads...)
	for _, s := range sites {
		t.await("no task or carrier is open", func(ctx context.Context) error { return errors.Join(s.atHub.Idle(ctx), s.atSite.Idle(ctx)) })
		t.do("check the processes", func(context.Context) error { return s.checkRunning() })
	}
	for _, cleanup := range t.cleanups {
		cleanup()
	}
	r := Result{Name: c.name, Verdict: "pass", Note: t.note, Totals: crossing.Count(t.loads...), Rules: t.checks.Counts()}
	if t.err != nil {
		r.Violations = append(r.Violations, oracle.Violation{Rule: oracle.RuleOperation, Detail: t.err.Error()})
	}
	for _, l := range t.loads {
		if t.err != nil {
			_, _ = l.Collect(ctx) // only to explain the failure
		}
		r.Violations = append(r.Violations, l.Check()...)
		r.Rules = tally.Sum(r.Rules, l.Checks())
	}
	if len(r.Violations) > 0 {
		r.Verdict = "FAIL"
	}
	h.cfg.Progress.Printf("%s: %s", c.name, r.Verdict)
	return r
}

// sized returns the first value in a full run, and the second in a short one.
func sized[T any](t *trial, full, short T) T {
	if t.hub.cfg.Short {
		return short
	}
	return full
}

// do runs one step.
func (t *trial) do(what string, step func(context.Context) error) {
	if t.err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(t.ctx, stepTimeout)
	defer cancel()
	t.checks.Checked(oracle.RuleOperation)
	if err := step(ctx); err != nil {
		t.err = fmt.Errorf("%s: %w", what, err)
	}
}

// await repeats a step until it succeeds.
func (t *trial) await(what string, step func(context.Context) error) {
	t.do("waiting until "+what, func(ctx context.Context) error {
		return crossing.Retry(ctx, func() error { return step(ctx) })
	})
}

// pause lets a fault last.
func (t *trial) pause(d time.Duration) {
	if t.err == nil {
		workload.Sleep(t.ctx, d)
	}
}

// submit returns a new load of a site, with these tasks and without workers.
func (t *trial) submit(s *site, batches ...crossing.Batch) *crossing.Load {
	l := crossing.New(fmt.Sprint(t.name, "-", len(t.loads)), s.atHub, s.atSite)
	t.loads = append(t.loads, l)
	for _, b := range batches {
		t.add(l, b)
	}
	return l
}

func (t *trial) add(l *crossing.Load, b crossing.Batch) (keys []string) {
	t.do("submit", func(ctx context.Context) (err error) {
		keys, err = l.Submit(ctx, b)
		return err
	})
	return keys
}

// copied is like submit, and waits until the tasks have crossed.
func (t *trial) copied(s *site, batches ...crossing.Batch) *crossing.Load {
	l := t.submit(s, batches...)
	t.await("the tasks have crossed", l.Copied)
	return l
}

// work starts the workers of loads, for the rest of the case.
func (t *trial) work(loads ...*crossing.Load) {
	for _, l := range loads {
		t.cleanups = append(t.cleanups, l.Work(t.ctx))
	}
}

// runCopies starts the workers of loads, and waits until their copies have ended.
func (t *trial) runCopies(loads ...*crossing.Load) {
	t.work(loads...)
	for _, l := range loads {
		t.await("the copies have ended", l.CopiesEnded)
	}
}

// finish waits until the tasks of loads have ended at their origins.
func (t *trial) finish(loads ...*crossing.Load) {
	t.await("the tasks have ended", func(ctx context.Context) (err error) {
		for _, l := range loads {
			err = errors.Join(err, l.Finished(ctx))
		}
		return err
	})
}

func down(ordinary, effects int) crossing.Batch {
	return crossing.Batch{Direction: crossing.Down, Ordinary: ordinary, Effects: effects}
}

func up(ordinary, effects int) crossing.Batch {
	return crossing.Batch{Direction: crossing.Up, Ordinary: ordinary, Effects: effects}
}
