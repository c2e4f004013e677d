package jobs

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Verbs of a holder's requests, beside the verdicts of package api.
const (
	verbRenew  = "renew"
	verbExtend = "extend" // a renewal with a longer duration
	verbOffer  = "offer"
	verbYield  = "yield" // no request: the holder gives up its promise, for example before its receiver accepts
)

const (
	epochTermShift = 20
	pinAge         = 400 * time.Millisecond // a renewal of an older lease is acknowledged only after its pin
	calmPinAge     = time.Second            // a healthy cluster has pinned an older lease by itself
)

// history is what the clients have observed.
type history struct {
	jobs []*job
	calm []period

	controlElections []period // each contains a change of the control shard's leader
}

type period struct{ from, to time.Time }

// wasCalm reports whether the cluster was healthy and kept its leaders for the whole interval.
func (h *history) wasCalm(from, to time.Time) bool {
	return slices.ContainsFunc(h.calm, func(p period) bool { return !from.Before(p.from) && !to.After(p.to) })
}

// mayMissDisconnect reports whether the control shard may have changed its leader in the interval. A new leader does not
// know whether an agent has made contact since its session ended, so it lets that agent's leases expire.
func (h *history) mayMissDisconnect(from, to time.Time) bool {
	return slices.ContainsFunc(h.controlElections, func(p period) bool { return p.from.Before(to) && p.to.After(from) })
}

// job is one task.
type job struct {
	spec     api.TaskSpec
	leases   []*lease  // in the order of their arrival
	end      *api.Task // nil until a response had a final state
	restored time.Time // of the first restore after its submission
}

// survives reports whether no restore had interrupted the task at a time.
func (j *job) survives(t time.Time) bool { return j.restored.IsZero() || t.Before(j.restored) }

// lease is one grant, with the requests of its holder.
type lease struct {
	agent     string
	epoch     uint64
	attempt   int
	limit     int    // the agent's concurrency limit; 0: none
	connected bool   // the agent has a session
	committed bool   // it was in the log from the start
	sender    *lease // set if it comes from a handoff

	began    time.Time // no later than the grant
	received time.Time
	until    time.Time // the end that the grant promised
	endsBy   time.Time // if set, the holder has abandoned it, and a healthy cluster has ended it by then

	requests []request
}

func (l *lease) term() uint64 { return l.epoch >> epochTermShift }

type answer string

const (
	unanswered answer = "unanswered"
	accepted   answer = "accepted"
	rejected   answer = "rejected"
)

// request is one request of a holder, with all its repetitions.
type request struct {
	verb     string
	sent     time.Time
	answered time.Time
	answer   answer

	until     time.Time     // of an accepted renewal: the end that it promised
	result    string        // of a completion
	delay     time.Duration // of a failure or a release
	permanent bool          // of a failure
}

func (r request) isRenewal() bool { return r.verb == verbRenew || r.verb == verbExtend }

// endsPromise reports whether the holder no longer relies on its lease once it has sent the request.
func (r request) endsPromise() bool { return !r.isRenewal() && r.verb != verbOffer }

// report returns the first request that ends the promise. Its verb is empty if there is none.
func (l *lease) report() request {
	if i := slices.IndexFunc(l.requests, request.endsPromise); i >= 0 {
		return l.requests[i]
	}
	return request{}
}

// promisedEnd returns the latest end that the cluster has promised in response to a request before t.
func (l *lease) promisedEnd(t time.Time) time.Time {
	end := l.until
	for _, r := range l.requests {
		if r.sent.Before(t) && r.until.After(end) {
			end = r.until
		}
	}
	return end
}

// reportedBy reports whether the holder had given up its promise at t.
func (l *lease) reportedBy(t time.Time) bool {
	r := l.report()
	return r.verb != "" && !r.sent.After(t)
}

// binds reports whether the holder still relies on a promise at t.
func (l *lease) binds(t time.Time) bool { return t.Before(l.promisedEnd(t)) && !l.reportedBy(t) }

func clock(t time.Time) string { return t.Format("15:04:05.000") }

// String lists a task's leases and requests, one a line.
func (j *job) String() string {
	var text strings.Builder
	for _, l := range j.leases {
		fmt.Fprintf(&text, "\n  %s epoch %d.%d, attempt %d, to %s, from %s until %s", clock(l.received), l.term(), l.epoch%(1<<epochTermShift),
			l.attempt, l.agent, clock(l.began), clock(l.until))
		for _, r := range l.requests {
			fmt.Fprintf(&text, "\n    %s %s, %s at %s", clock(r.sent), r.verb, r.answer, clock(r.answered))
		}
	}
	if t := j.end; t != nil {
		fmt.Fprintf(&text, "\n  %s is %s after %d attempts, with the result %s and the error %q", t.TaskID, t.State, t.Attempts, t.Result, t.LastError)
	}
	return text.String()
}
