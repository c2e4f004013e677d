package agents

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/spec"
)

// A broken agent is always free, so it would quickly use up the attempts of every queued task. However, a
// healthy agent that gets a run of bad tasks looks the same. After api.RestAfter consecutive failures, an
// agent therefore stops receiving only those tasks that another agent can take over (substitutes.go). It then
// gets one trial task after each pause, until an attempt succeeds or it registers again. The node that serves
// the agent keeps this state in memory.
const (
	firstPause      = 5 * time.Second
	longestPause    = 5 * time.Minute
	backoffReview   = 250 * time.Millisecond // cache lifetime of the substitute list
	maxBackoffError = 256                    // maximum bytes of the last error to display
)

// backoff is an agent's current run of failures. Times are in milliseconds.
type backoff struct {
	failures  int
	lastError string
	substitutes
	reviewAt int64 // when the list of substitutes must be recomputed
	pause    int64 // length of the pause; 0 if the agent has not backed off yet
	until    int64 // end of the pause
	trial    int64 // when the agent got its trial task; 0 if it got none since the last failure
	granted  bool  // the agent may take one task despite the pause; see grantTrial
}

// recordSettlements marks an agent as seen and updates its backoff from the task outcomes that it reports. It
// runs before the outcomes commit, because the agent requests more work in the meantime. Releases do not
// count as failures, nor do permanent failures, which are the task's fault.
func (r *tracker) recordSettlements(agent string, list []api.Settlement) {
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
func (r *tracker) failed(agent, why string) {
	b := r.mu.backoffs[agent]
	if b == nil {
		if len(r.mu.backoffs) >= lease.MaxAgents {
			return
		}
		b = &backoff{}
		r.mu.backoffs[agent] = b
	}
	b.failures++
	b.lastError = spec.SanitizeText(tail(why, maxBackoffError))
	if b.trial == 0 { // the failed task was not the trial task
		return
	}
	if b.completed >= b.until-b.pause { // a substitute succeeded since the pause began
		b.pause = min(2*b.pause, longestPause.Milliseconds())
	}
	b.until, b.trial = b.trial+b.pause, 0
}

// recordLeaseCall marks an agent as seen when it requests work. If the agent keeps failing, recordLeaseCall
// also returns its backoff state.
func (r *tracker) recordLeaseCall(agent string) (b backoff, failing bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.fresh[agent] = r.now()
	if x := r.mu.backoffs[agent]; x != nil && x.failures >= api.RestAfter {
		return *x, true
	}
	return b, false
}

// grantTrial lets an agent take one task during its pause. A task that names the agent has no
// substitute, and would otherwise wait for minutes.
func (r *tracker) grantTrial(agent string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.backoffOf(agent); b != nil {
		b.granted = true
	}
}

// useGrant reports whether the agent was granted a trial, and ends the grant.
func (r *tracker) useGrant(agent string) (granted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.mu.backoffs[agent]; b != nil {
		granted, b.granted = b.granted, false
	}
	return granted
}

// review stores a failing agent's substitutes. The backoff starts when the first substitute is
// found.
func (r *tracker) review(agent string, s substitutes) (b backoff, started bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.mu.backoffs[agent]
	if x == nil || x.failures < api.RestAfter { // the agent succeeded in the meantime
		return b, false
	}
	x.substitutes, x.reviewAt = s, r.now()+backoffReview.Milliseconds()
	if started = len(s.covered) > 0 && x.pause == 0; started {
		x.pause = firstPause.Milliseconds()
		x.until = r.now() + x.pause
	}
	return *x, started
}

// backoffOf returns the agent's backoff, or nil if it is not backing off. Call with the lock held.
func (r *tracker) backoffOf(agent string) *backoff {
	if b := r.mu.backoffs[agent]; b != nil && len(b.covered) > 0 {
		return b
	}
	return nil
}

// explain returns a human-readable description of a backoff.
func (r *tracker) explain(b *backoff) string {
	until := "its next task succeeds"
	if b.until > r.now() {
		until = spec.TimeOf(b.until + r.ahead()).Format(time.RFC3339)
	}
	return fmt.Sprintf("backs off from %.256s until %s: %d attempts in a row failed, and %s can do the work; last error: %s",
		strings.Join(b.covered, ", "), until, b.failures, b.example, b.lastError)
}

// works reports whether an agent is backing off, and returns when it last completed a task.
func (r *tracker) works(agent string) (backsOff bool, last int64) {
	_, last = r.tallies.Progress(agent)
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.backoffOf(agent) != nil, last
}

// recordTrial records that an agent received its trial task.
func (r *tracker) recordTrial(agent string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.backoffOf(agent); b != nil {
		b.trial = r.now()
	}
}

// resetBackoff clears an agent's failures after it restarts or registers again.
func (r *tracker) resetBackoff(agent string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.backoffs, agent)
}

// leaseWithBackoff leases up to limit tasks, excluding the capabilities that the agent is backing off from.
// It returns no tasks when ctx ends or the agent's slot is closed.
func (n *Agents) leaseWithBackoff(ctx context.Context, s *agentSlot, limit int) []api.Lease {
	for {
		b, failing := n.Tracker.recordLeaseCall(s.agent)
		if failing && b.reviewAt <= n.NowMillis() {
			var started bool
			if b, started = n.Tracker.review(s.agent, n.substitutesFor(s)); started {
				n.Cfg.Logger.Warn("agent "+n.Tracker.explain(&b), "layer", "L5", "agent", s.agent)
			}
		}
		if len(b.covered) == 0 {
			return n.leaseExcept(ctx, s, limit, nil)
		}
		if b.until <= n.NowMillis() {
			leases := n.leaseExcept(ctx, s, 1, nil)
			if len(leases) > 0 {
				n.Tracker.recordTrial(s.agent)
			}
			return leases
		}
		untilReview, cancel := context.WithTimeout(ctx, backoffReview)
		room, withheld := limit, b.covered
		if n.Tracker.useGrant(s.agent) {
			room, withheld = 1, nil
		}
		leases := n.leaseExcept(untilReview, s, room, withheld)
		cancel()
		if len(leases) > 0 || ctx.Err() != nil || n.Closing() || s.gone() {
			return leases
		}
	}
}

// without returns the capabilities that are not in withheld.
func without(caps, withheld []string) []string {
	if len(withheld) == 0 {
		return caps
	}
	return slices.DeleteFunc(slices.Clone(caps), func(c string) bool { return slices.Contains(withheld, c) })
}
