package promise

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
)

// Rules that a history can violate. The package documentation defines them.
const (
	RulePromise    = "promise"
	RuleRevoked    = "revoked"
	RuleOnce       = "once"
	RuleStale      = "stale"
	RuleEffect     = "effect"
	RuleIncomplete = "incomplete"
)

// task is the sequential model of one exactly_once task.
type task struct {
	submit    Event // zero if the history has only the task's leases
	leases    []*lease
	granted   uint64 // the highest epoch that a holder has received
	cancelled bool
	effects   int
	undone    bool
	state     string // empty until the task has ended

	isolations []Event      // shared between tasks
	checks     *tally.Tally // shared between tasks
	broken     []Violation  // the first of each rule
}

// lease is what the cluster has promised to the holder of one epoch.
type lease struct {
	epoch    uint64
	agent    string
	until    time.Time
	reported bool // only this shortens the promise
	notDone  bool // there is evidence that the holder did nothing
	handsOff bool // the receiver of its handoff continues the same attempt
}

// binds reports whether the holder may still act.
func (l *lease) binds(now time.Time) bool { return !l.reported && now.Before(l.until) }

func (l *lease) describeRest(now time.Time) string {
	return fmt.Sprintf("%v before the end that was promised to %s at epoch %d", l.until.Sub(now).Round(time.Millisecond), l.agent, l.epoch)
}

// lease returns the lease of an epoch, which is empty if nothing was promised.
func (t *task) lease(epoch uint64) *lease {
	i := slices.IndexFunc(t.leases, func(l *lease) bool { return l.epoch == epoch })
	if i < 0 {
		return &lease{epoch: epoch}
	}
	return t.leases[i]
}

func (t *task) violate(rule, format string, args ...any) {
	if !slices.ContainsFunc(t.broken, func(v Violation) bool { return v.Rule == rule }) {
		t.broken = append(t.broken, Violation{Rule: rule, Detail: fmt.Sprintf(format, args...)})
	}
}

// promise applies a grant, a "go" or a renewal at the time when its request was sent.
func (t *task) promise(e Event) {
	t.checks.Checked(RulePromise)
	if t.granted > 0 {
		t.checks.Checked(RuleStale)
	}
	if e.Epoch < t.granted {
		t.violate(RuleStale, "epoch %d got a %s after epoch %d was granted", e.Epoch, e.Kind, t.granted)
	}
	if t.state != "" {
		t.violate(RuleStale, "epoch %d got a %s after the task was %s", e.Epoch, e.Kind, t.state)
	}
	during := func(cut Event) bool { return cut.Node == e.Node && cut.Sent.Before(e.Sent) && e.At.Before(cut.At) }
	if slices.ContainsFunc(t.isolations, during) {
		t.violate(RuleStale, "epoch %d got a %s from %s, which had no quorum", e.Epoch, e.Kind, e.Node)
	}
	l := t.lease(e.Epoch)
	if l.until.IsZero() {
		l.agent = e.Agent
		t.leases = append(t.leases, l)
	}
	if e.Until.After(l.until) {
		l.until = e.Until
	}
	l.notDone = l.notDone && l.reported
}

// observe applies an event at the time when the client recorded it.
func (t *task) observe(e Event) {
	switch e.Kind {
	case Submit:
		t.submit = e
	case Grant, Go, Accept, Renewal:
		t.grant(e)
	case Rejection:
		t.revoke(e, "a renewal was rejected")
	case Report:
		l := t.lease(e.Epoch)
		l.reported = true
		l.handsOff = l.handsOff || e.HandsOff
		l.notDone = l.notDone || e.NotDone
	case Cancel:
		t.cancelled = true
	case Effect:
		t.perform(e)
	case Verification:
		t.verify(e)
	case Rollback:
		t.requireNoHolder(e.At, "the rollback began")
		t.undone = true
	case End:
		t.end(e)
	case Restore: // it may lose a cancellation or a rollback
		t.state = ""
		t.undone = false
	}
}

// grant checks that the earlier holders of a task have made way for a new one.
func (t *task) grant(e Event) {
	if e.Epoch <= t.granted {
		return
	}
	t.granted = e.Epoch
	for _, l := range t.leases {
		if l.epoch >= e.Epoch {
			continue
		}
		t.checks.Checked(RuleOnce)
		if l.binds(e.At) {
			t.violate(RulePromise, "epoch %d was granted to %s %s", e.Epoch, e.Agent, l.describeRest(e.At))
		}
		if continued := e.Kind == Accept && l.handsOff; !l.notDone && !continued {
			t.violate(RuleOnce, "epoch %d was granted to %s without evidence that %s did nothing at epoch %d", e.Epoch, e.Agent, l.agent, l.epoch)
		}
	}
}

// revoke checks that the cluster had a reason to end a lease.
func (t *task) revoke(e Event, evidence string) {
	if t.cancelled || t.submit.TimeLimited {
		return
	}
	t.checks.Checked(RuleRevoked)
	if l := t.lease(e.Epoch); l.binds(e.At) {
		t.violate(RuleRevoked, "%s %s", evidence, l.describeRest(e.At))
	}
}

func (t *task) verify(e Event) {
	t.revoke(e, "the verification began")
	for _, l := range t.leases {
		if e.NotDone && !l.binds(e.At) {
			l.notDone = true
		}
	}
}

func (t *task) requireNoHolder(now time.Time, event string) {
	for _, l := range t.leases {
		if l.binds(now) {
			t.violate(RulePromise, "%s %s", event, l.describeRest(now))
		}
	}
}

func (t *task) perform(e Event) {
	t.checks.Checked(RuleEffect)
	t.effects++
	switch {
	case t.effects > 1:
		t.violate(RuleEffect, "the effect happened again at epoch %d", e.Epoch)
	case t.undone:
		t.violate(RuleEffect, "the effect happened at epoch %d, after its rollback", e.Epoch)
	case t.state != "":
		t.violate(RuleEffect, "the effect happened at epoch %d, after the task was %s", e.Epoch, t.state)
	}
}

func (t *task) end(e Event) {
	t.state = e.State
	if t.state == "completed" {
		if t.effects == 0 {
			t.violate(RuleEffect, "the task is completed, but its effect has not happened")
		}
		return
	}
	t.requireNoHolder(e.At, "the task was "+t.state)
	if t.effects > 0 && !t.undone {
		t.violate(RuleEffect, "the task is %s, but its effect has happened and was not undone", t.state)
	}
	requested := t.state == "cancelled" && t.cancelled
	rolledBack := t.state == "rolled_back" && t.submit.Undoable
	if !requested && !rolledBack {
		t.violate(RuleIncomplete, "the task is %s, although nobody asked for that", t.state)
	}
}

// finish checks a task whose history is complete.
func (t *task) finish() {
	if t.submit.Kind == "" {
		return
	}
	t.checks.Checked(RuleIncomplete)
	if t.state == "" {
		t.violate(RuleIncomplete, "the task has not ended")
	}
}
