package promise

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

var origin = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func second(s float64) time.Time { return origin.Add(time.Duration(s * float64(time.Second))) }

// promised returns a promise of ten seconds.
func promised(kind Kind, epoch uint64, sent, received float64) Event {
	return Event{Kind: kind, Epoch: epoch, Agent: "payer", Sent: second(sent), At: second(received), Until: second(sent + 10)}
}

func seen(kind Kind, epoch uint64, at float64) Event {
	return Event{Kind: kind, Epoch: epoch, At: second(at)}
}

func notDone(kind Kind, epoch uint64, at float64) Event {
	return Event{Kind: kind, Epoch: epoch, At: second(at), NotDone: true}
}

func ended(state string, at float64) Event { return Event{Kind: End, At: second(at), State: state} }

func check(events ...Event) Result {
	var h History
	for _, e := range events {
		e.Key = "payment"
		h.Record(e)
	}
	return h.Check()
}

func rulesOf(r Result) string {
	var rules []string
	for _, v := range r.Violations {
		rules = append(rules, v.Rule)
	}
	slices.Sort(rules)
	return strings.Join(rules, " ")
}

var (
	begin       = seen(Begin, 0, 0)
	submit      = seen(Submit, 0, 0)
	undoable    = Event{Kind: Submit, At: origin, Undoable: true}
	timeLimited = Event{Kind: Submit, At: origin, TimeLimited: true}
	cancel      = seen(Cancel, 0, 2)
	first       = promised(Grant, 1, 1, 1.1) // until 11
)

func TestRules(t *testing.T) {
	for _, c := range []struct {
		name, want string
		events     []Event
	}{
		{"an effect at the last moment", "", []Event{submit, first, seen(Effect, 1, 10.9), seen(Report, 1, 12), ended("completed", 13)}},
		{"a verifier finds the effect", "", []Event{submit, first, seen(Effect, 1, 2), seen(Verification, 1, 11), ended("completed", 12)}},
		{"a retry after the promised end", "", []Event{first, notDone(Verification, 1, 11), promised(Grant, 2, 10.5, 11.2)}},
		{"a retry after the holder's denial", "", []Event{first, notDone(Report, 1, 2), promised(Grant, 2, 2, 3)}},
		{"a retry after a report and a verification", "", []Event{first, seen(Report, 1, 2), notDone(Verification, 1, 3), promised(Go, 2, 4, 4)}},
		{"a retry after a grant that never arrived", "", []Event{promised(Grant, 2, 1, 2)}},
		{"a retry within the lease", "once promise", []Event{first, promised(Grant, 2, 5, 6)}},
		{"a retry within a renewal", "once promise", []Event{timeLimited, first, promised(Renewal, 1, 5, 6), notDone(Verification, 1, 12), promised(Grant, 2, 12, 13), seen(Effect, 2, 14), ended("completed", 15)}},
		{"a retry within a repeated go", "once promise", []Event{promised(Go, 1, 1, 1), promised(Go, 1, 9, 9), promised(Go, 2, 12, 12)}},
		{"a renewal whose response arrives after the retry", "once promise", []Event{first, promised(Grant, 2, 12, 12), promised(Renewal, 1, 10, 14)}},
		{"a shorter renewal keeps the promise", "once promise", []Event{first, {Kind: Renewal, Epoch: 1, Sent: second(2), At: second(2), Until: second(4)}, promised(Grant, 2, 5, 5)}},
		{"a report of another epoch keeps the promise", "once promise", []Event{first, notDone(Report, 7, 2), promised(Grant, 8, 5, 5)}},

		{"a rollback after the promised end", "", []Event{undoable, first, seen(Effect, 1, 2), seen(Rollback, 1, 11), ended("rolled_back", 12)}},
		{"a rollback within the lease", "promise", []Event{undoable, first, cancel, seen(Rollback, 1, 5), ended("rolled_back", 12)}},
		{"a cancellation waits for the promised end", "", []Event{submit, first, cancel, notDone(Verification, 1, 3), notDone(Verification, 1, 11), ended("cancelled", 12)}},
		{"a cancellation ends the task within the lease", "promise", []Event{submit, first, cancel, notDone(Verification, 1, 3), ended("cancelled", 4)}},

		{"a renewal is rejected after the promised end", "", []Event{first, seen(Rejection, 1, 11)}},
		{"a renewal is rejected after a cancellation", "", []Event{first, cancel, seen(Rejection, 1, 3)}},
		{"a renewal is rejected after an attempt timeout", "", []Event{timeLimited, first, seen(Rejection, 1, 3), seen(Effect, 1, 4), ended("completed", 5)}},
		{"a renewal is rejected within the lease", "revoked", []Event{first, seen(Rejection, 1, 7)}},
		{"a verification begins within the lease", "revoked", []Event{first, seen(Verification, 1, 7)}},

		{"a retry without verification", "once", []Event{first, promised(Grant, 2, 20, 20)}},
		{"a retry after an unknown outcome", "once", []Event{first, seen(Report, 1, 2), promised(Grant, 2, 3, 3)}},
		{"a retry after a verifier's yes", "once", []Event{first, seen(Verification, 1, 12), promised(Grant, 2, 13, 13)}},
		{"a retry after a premature no", "once", []Event{first, cancel, notDone(Verification, 1, 3), promised(Grant, 2, 20, 20)}},
		{"a renewal voids an earlier no", "once", []Event{first, notDone(Verification, 1, 12), promised(Renewal, 1, 13, 13), promised(Grant, 2, 30, 30)}},

		{"a renewal of a former holder", "stale", []Event{first, notDone(Verification, 1, 11), promised(Grant, 2, 12, 12), promised(Renewal, 1, 13, 13)}},
		{"a grant after the end", "stale", []Event{submit, cancel, ended("cancelled", 3), promised(Grant, 1, 4, 4)}},

		{"two effects", "effect", []Event{submit, first, seen(Effect, 1, 2), seen(Effect, 1, 3), ended("completed", 4)}},
		{"completed without an effect", "effect", []Event{submit, ended("completed", 4)}},
		{"cancelled with an effect", "effect", []Event{submit, first, cancel, seen(Effect, 1, 3), ended("cancelled", 12)}},
		{"rolled back without an undo", "effect", []Event{undoable, first, seen(Effect, 1, 3), ended("rolled_back", 12)}},
		{"an effect after its rollback", "effect", []Event{undoable, seen(Rollback, 1, 2), seen(Effect, 1, 3), ended("rolled_back", 12)}},
		{"an effect after the end", "effect", []Event{submit, cancel, ended("cancelled", 3), seen(Effect, 1, 4)}},

		{"a task never ends", "incomplete", []Event{submit, first}},
		{"a task fails", "incomplete", []Event{submit, ended("failed", 3)}},
		{"cancelled without a request", "incomplete", []Event{submit, ended("cancelled", 3)}},
		{"rolled back despite a verifier", "incomplete", []Event{submit, ended("rolled_back", 3)}},

		{"a restore excuses what follows it", "", []Event{submit, first, seen(Restore, 0, 2), promised(Grant, 2, 3, 3)}},
		{"a restore excuses nothing before it", "once promise", []Event{submit, first, promised(Grant, 2, 3, 3), seen(Restore, 0, 4)}},
		{"a restore excuses no repeated effect", "effect", []Event{submit, first, seen(Effect, 1, 1), seen(Restore, 0, 2), seen(Effect, 2, 3)}},
		{"a restore loses a cancellation", "", []Event{submit, cancel, ended("cancelled", 3), seen(Restore, 0, 4), seen(Effect, 1, 5)}},
		{"an accept while the sender may act", "once promise", []Event{first, promised(Accept, 2, 3, 3)}},
		{"a restore excuses no later task", "incomplete", []Event{seen(Restore, 0, 0), submit}},
	} {
		result := check(append([]Event{begin}, c.events...)...)
		if got := rulesOf(result); got != c.want {
			t.Errorf("%s: got the violations %q, want %q\n%v", c.name, got, c.want, result.Violations)
		}
	}
}

func TestTasksOfAnOlderFormatAreSkipped(t *testing.T) {
	retry := promised(Grant, 2, 5, 6)
	for name, events := range map[string][]Event{
		"the format never changes":      {first, retry},
		"granted before the change":     {first, seen(Begin, 0, 2), promised(Renewal, 1, 3, 3), retry},
		"requested before the change":   {seen(Begin, 0, 1.05), first, retry},
		"submitted before, never ended": {submit, seen(Begin, 0, 2)},
	} {
		if result := check(events...); len(result.Violations) > 0 || len(result.Checks) > 0 {
			t.Errorf("%s: got %+v, want no check", name, result)
		}
	}
}

func TestResultCountsAndExplains(t *testing.T) {
	granted := first
	granted.TaskID = "t1"
	result := check(begin, submit, granted, promised(Renewal, 1, 2, 2), promised(Grant, 2, 5, 6), seen(Effect, 2, 7), ended("completed", 8))
	if want := map[string]int{RulePromise: 3, RuleOnce: 1, RuleEffect: 1, RuleIncomplete: 1}; !maps.Equal(result.Checks, want) {
		t.Errorf("got the checks %v, want %v", result.Checks, want)
	}
	v := result.Violations[0]
	for _, want := range []string{"6s before the end that was promised to payer at epoch 1", "renewal epoch 1 payer, sent 12:00:02.000, until 12:00:12.000"} {
		if v.TaskID != "t1" || !strings.Contains(v.Detail, want) {
			t.Errorf("got %+v, want the task t1 and %q", v, want)
		}
	}
}

func TestPromisedEnd(t *testing.T) {
	for name, c := range map[string]struct{ expires, want time.Time }{
		"not stated":            {time.Time{}, second(10)},
		"granted during a wait": {second(12), second(12)},
		"ledger time is ahead":  {second(3612), second(10)},
		"ledger time is behind": {second(-3588), second(10)},
	} {
		if got := PromisedEnd(origin, second(3), 10*time.Second, c.expires); !got.Equal(c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestIsolatedNodeRenewsNoLease(t *testing.T) {
	cut := promised(Isolation, 0, 2, 6)
	cut.Node = "a"
	for _, c := range []struct {
		node    string
		renewal Event
		want    string
	}{
		{"a", promised(Renewal, 1, 3, 4), "stale"},
		{"b", promised(Renewal, 1, 3, 4), ""},
		{"a", promised(Renewal, 1, 1, 4), ""},
		{"a", promised(Renewal, 1, 3, 7), ""},
	} {
		c.renewal.Node = c.node
		if got := rulesOf(check(seen(Begin, 0, 0), c.renewal, cut)); got != c.want {
			t.Errorf("%v at %s: got the violations %q, want %q", c.renewal, c.node, got, c.want)
		}
	}
}
