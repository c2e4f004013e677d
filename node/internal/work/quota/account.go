package quota

import (
	"maps"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/meter"
)

// A measurement is repeated when it is older than maxAge, and before a task is rejected. Only measurementsPerSecond
// of them may admit nothing, so a flood of rejections is answered from the last one.
const (
	maxAge                = time.Second
	measurementsPerSecond = 10
)

// bucket is a token bucket that holds one second's tokens, and at least one. The zero value is full.
type bucket struct {
	used float64
	at   time.Time
}

// available refills the bucket and returns its tokens.
func (b *bucket) available(rate float64, now time.Time) float64 {
	b.used, b.at = max(min(b.used, max(rate, 1))-rate*now.Sub(b.at).Seconds(), 0), now
	return max(rate, 1) - b.used
}

// grant is the usage of admitted tasks that a measurement may not include yet.
type grant struct {
	usage api.FleetUsage
	until time.Time // a measurement that begins after this time includes the tasks, if they were created
}

// account is the arbiter's state for one fleet.
type account struct {
	turn chan struct{} // capacity 1; held by one request at a time, also while it measures

	mu         sync.Mutex // guards the following fields; never held while waiting
	measured   api.FleetUsage
	measuredAt time.Time
	grants     map[uint64]grant
	granted    api.FleetUsage // the sum of grants
	submits    bucket
	measures   bucket
	idleAt     time.Time // when the account can be forgotten
}

func add(u *api.FleetUsage, x api.FleetUsage, sign int64) {
	u.WaitingTasks += sign * x.WaitingTasks
	u.WaitingBytes += sign * x.WaitingBytes
	u.StepBytes += sign * x.StepBytes
	u.StoredBytes += sign * x.StoredBytes
}

// limitsUsage reports whether admission under q depends on the fleet's usage.
func limitsUsage(q api.FleetQuota) bool {
	return q.MaxWaitingTasks > 0 || q.MaxWaitingBytes > 0 || q.MaxStoredBytes > 0
}

// exceeded returns the quota that has no room for a task, or "".
func exceeded(q api.FleetQuota, u api.FleetUsage, t Task) string {
	stored := u.StoredBytes + t.Bytes
	if t.Child || t.Immediate { // running work may need it, so it may use twice the quota
		stored /= 2
	}
	switch {
	case q.MaxStoredBytes > 0 && stored > q.MaxStoredBytes:
		return meter.StoredBytes
	case t.Immediate:
	case q.MaxWaitingTasks > 0 && u.WaitingTasks >= q.MaxWaitingTasks:
		return meter.WaitingTasks
	case q.MaxWaitingBytes > 0 && u.WaitingBytes+t.Bytes > q.MaxWaitingBytes:
		return meter.WaitingBytes
	}
	return ""
}

// needsMeasurement reports whether the usage must be measured before q is decided.
func (a *account) needsMeasurement(q *request, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !limitsUsage(q.Quota) {
		return false
	}
	if now.Sub(a.measuredAt) >= maxAge {
		return true
	}
	u := a.measured
	add(&u, a.granted, 1)
	for _, t := range q.Tasks {
		if exceeded(q.Quota, u, t) != "" {
			return a.measures.available(measurementsPerSecond, now) >= 1
		}
		add(&u, t.usage(), 1)
	}
	return false
}

// settled returns the grants that a measurement that begins now will include.
func (a *account) settled(now time.Time) map[uint64]grant {
	a.mu.Lock()
	defer a.mu.Unlock()
	list := maps.Clone(a.grants)
	maps.DeleteFunc(list, func(_ uint64, g grant) bool { return g.until.After(now) })
	return list
}

// update replaces the measurement, and forgets the grants that it includes.
func (a *account) update(u api.FleetUsage, began time.Time, included map[uint64]grant) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.measured, a.measuredAt = u, began
	for id, g := range included {
		add(&a.granted, g.usage, -1)
		delete(a.grants, id)
	}
}

// decide admits each task that fits. The grant lasts until the node reports back, or else for the given time.
func (a *account) decide(q *request, id uint64, measured bool, now time.Time, lifetime time.Duration) response {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := response{Grant: id, Exceeded: make([]string, len(q.Tasks))}
	rate := q.Quota.SubmitsPerSecond
	tokens, lacking := a.submits.available(rate, now), 0.0
	u, g := a.measured, grant{until: now.Add(lifetime)}
	add(&u, a.granted, 1)
	for i, t := range q.Tasks {
		if r.Exceeded[i] = exceeded(q.Quota, u, t); r.Exceeded[i] != "" {
			continue
		}
		if rate > 0 && tokens < 1 {
			if r.Exceeded[i] = meter.SubmitRate; lacking == 0 || i < len(q.Tasks)-q.Repeats {
				lacking++
			}
			continue
		}
		if tokens--; rate > 0 {
			a.submits.used++
		}
		add(&u, t.usage(), 1)
		add(&g.usage, t.usage(), 1)
	}
	if measured && g.usage.WaitingTasks == 0 {
		a.measures.available(measurementsPerSecond, now)
		a.measures.used++
	}
	if g.usage != (api.FleetUsage{}) && limitsUsage(q.Quota) {
		a.grants[id] = g
		add(&a.granted, g.usage, 1)
	}
	if lacking > 0 {
		r.RefillMillis = int(min(1000*(min(lacking, max(rate, 1))-tokens)/rate, float64(maxRetryAfter.Milliseconds()))) + 1
	}
	if rate > 0 {
		lifetime = max(lifetime, time.Duration(min(1/rate, maxRetryAfter.Seconds())*float64(time.Second)))
	}
	a.idleAt = now.Add(lifetime)
	return r
}

// maxRetryAfter limits the delay that is computed from a very low rate.
const maxRetryAfter = 24 * time.Hour

// finish records a node's report.
func (a *account) finish(r *report, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.submits.used = max(a.submits.used-float64(r.Unused), 0)
	if g, ok := a.grants[r.Grant]; ok && !r.Unknown {
		if g.until = now; r.Uncommitted {
			g.until = now.Add(commitTime)
		}
		a.grants[r.Grant] = g
	}
}

// commitTime is the time allowed for committing a best_effort task after it was acknowledged.
const commitTime = time.Second
