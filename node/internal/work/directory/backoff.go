package directory

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/spec"
)

// A broken agent is always free, so it would quickly use up the attempts of every queued task. However, a
// healthy agent that gets a run of bad tasks looks the same. After api.RestAfter consecutive failures, an
// agent therefore stops receiving only those tasks that another agent can take over (see [Substitutes]). It then
// gets one trial task after each pause, until an attempt succeeds or it registers again. The node that serves
// the agent keeps this state in memory.
const (
	firstPause      = 5 * time.Second
	longestPause    = 5 * time.Minute
	BackoffReview   = 250 * time.Millisecond // cache lifetime of the substitute list
	maxBackoffError = 256                    // maximum bytes of the last error to display
)

// Backoff is an agent's current run of failures. Times are in milliseconds.
type Backoff struct {
	failures  int
	lastError string
	Substitutes
	ReviewAt int64 // when the list of substitutes must be recomputed
	pause    int64 // length of the pause; 0 if the agent has not backed off yet
	Until    int64 // end of the pause
	trial    int64 // when the agent got its trial task; 0 if it got none since the last failure
	granted  bool  // the agent may take one task despite the pause; see GrantTrial
}

// RecordSettlements marks an agent as seen and updates its backoff from the task outcomes that it reports. It
// runs before the outcomes commit, because the agent requests more work in the meantime. Releases do not
// count as failures, nor do permanent failures, which are the task's fault.
func (r *Tracker) RecordSettlements(agent string, list []api.Settlement) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.fresh[agent] = r.now()
	for i := range list {
		s := &list[i]
		switch {
		case s.AgentID != "" && s.AgentID != agent:
		case s.Verdict == api.VerdictComplete:
			delete(r.mu.backoffs, agent)
		case (s.Verdict == api.VerdictFail || s.Verdict == api.VerdictUnknown) && !s.NoRetry:
			r.failed(agent, s.Error)
		}
	}
}

// failed counts a failed attempt. Call with the lock held.
func (r *Tracker) failed(agent, why string) {
	b := r.mu.backoffs[agent]
	if b == nil {
		if len(r.mu.backoffs) >= lease.MaxAgents {
			return
		}
		b = &Backoff{}
		r.mu.backoffs[agent] = b
	}
	b.failures++
	b.lastError = spec.SanitizeText(spec.Tail(why, maxBackoffError))
	if b.trial == 0 { // the failed task was not the trial task
		return
	}
	if b.Completed >= b.Until-b.pause { // a substitute succeeded since the pause began
		b.pause = min(2*b.pause, longestPause.Milliseconds())
	}
	b.Until, b.trial = b.trial+b.pause, 0
}

// RecordLeaseCall marks an agent as seen when it requests work. If the agent keeps failing, RecordLeaseCall
// also returns its backoff state.
func (r *Tracker) RecordLeaseCall(agent string) (b Backoff, failing bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.fresh[agent] = r.now()
	if x := r.mu.backoffs[agent]; x != nil && x.failures >= api.RestAfter {
		return *x, true
	}
	return b, false
}

// GrantTrial lets an agent take one task during its pause. A task that names the agent has no
// substitute, and would otherwise wait for minutes.
func (r *Tracker) GrantTrial(agent string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.backoffOf(agent); b != nil {
		b.granted = true
	}
}

// UseGrant reports whether the agent was granted a trial, and ends the grant.
func (r *Tracker) UseGrant(agent string) (granted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.mu.backoffs[agent]; b != nil {
		granted, b.granted = b.granted, false
	}
	return granted
}

// Review stores a failing agent's substitutes. The backoff starts when the first substitute is
// found.
func (r *Tracker) Review(agent string, s Substitutes) (b Backoff, started bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.mu.backoffs[agent]
	if x == nil || x.failures < api.RestAfter { // the agent succeeded in the meantime
		return b, false
	}
	x.Substitutes, x.ReviewAt = s, r.now()+BackoffReview.Milliseconds()
	if started = len(s.Covered) > 0 && x.pause == 0; started {
		x.pause = firstPause.Milliseconds()
		x.Until = r.now() + x.pause
	}
	return *x, started
}

// backoffOf returns the agent's backoff, or nil if it is not backing off. Call with the lock held.
func (r *Tracker) backoffOf(agent string) *Backoff {
	if b := r.mu.backoffs[agent]; b != nil && len(b.Covered) > 0 {
		return b
	}
	return nil
}

// Explain returns a human-readable description of a backoff.
func (r *Tracker) Explain(b *Backoff) string {
	until := "its next task succeeds"
	if b.Until > r.now() {
		until = spec.TimeOf(b.Until + r.ahead()).Format(time.RFC3339)
	}
	return fmt.Sprintf("backs off from %.256s until %s: %d attempts in a row failed, and %s can do the work; last error: %s",
		strings.Join(b.Covered, ", "), until, b.failures, b.Example, b.lastError)
}

// Works reports whether an agent is backing off, and returns when it last completed a task.
func (r *Tracker) Works(agent string) (backsOff bool, last int64) {
	_, last = r.tallies.Progress(agent)
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.backoffOf(agent) != nil, last
}

// RecordTrial records that an agent received its trial task.
func (r *Tracker) RecordTrial(agent string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.backoffOf(agent); b != nil {
		b.trial = r.now()
	}
}

// ResetBackoff clears an agent's failures after it restarts or registers again.
func (r *Tracker) ResetBackoff(agent string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.backoffs, agent)
}

// Substitutes lists the capabilities of a failing agent that other agents can take over.
type Substitutes struct {
	Covered   []string // the failing agent's capabilities that have a substitute
	Example   string   // one of the substitutes
	Completed int64    // when a substitute last completed a task, in ms
}

// Activity is a node's view of an agent that leases tasks through it.
type Activity struct {
	Agent    string   `json:"agent"`
	Working  bool     `json:"working,omitempty"`  // the agent holds a task
	Failing  bool     `json:"failing,omitempty"`  // the agent's last attempt failed
	Withheld []string `json:"withheld,omitempty"` // capabilities that the agent is backing off from
	Backoff  string   `json:"backoff,omitempty"`  // end time and reason of the backoff
}

// Activity returns an agent's failures and backoff on this node.
func (r *Tracker) Activity(agent string) Activity {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := Activity{Agent: agent, Failing: r.mu.backoffs[agent] != nil}
	if b := r.backoffOf(agent); b != nil && b.Until > r.now() {
		a.Withheld, a.Backoff = b.Covered, r.Explain(b)
	}
	return a
}
