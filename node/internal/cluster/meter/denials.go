package meter

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/streak"
)

// Values of the quota label.
const (
	WaitingTasks = "waiting_tasks"
	WaitingBytes = "waiting_bytes"
	StepBytes    = "step_bytes"
	StoredBytes  = "stored_bytes"
	SubmitRate   = "submit_rate"
)

// Each pair of fleet label and error code has its own log limit, so that one flood does not hide other denials.
const (
	LogLines  = 10
	LogPeriod = 10 * time.Second
)

// denials counts the denied requests of one label value. Both maps are bounded, because error codes are.
type denials struct {
	mu      sync.Mutex
	byCode  map[string]*denialCount
	byQuota map[string]uint64
}

type denialCount struct {
	total, suppressed uint64 // suppressed: not logged since the last line
	period            time.Time
	lines             int // logged since period began
}

// add counts a denial. If it should be logged, add also returns the number of earlier ones that were not.
func (d *denials) add(code, quota string, now time.Time) (log bool, suppressed uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byCode == nil {
		d.byCode, d.byQuota = map[string]*denialCount{}, map[string]uint64{}
	}
	c := d.byCode[code]
	if c == nil {
		c = &denialCount{}
		d.byCode[code] = c
	}
	if c.total++; quota != "" {
		d.byQuota[quota]++
	}
	if now.Sub(c.period) >= LogPeriod {
		c.period, c.lines = now, 0
	}
	if c.lines == LogLines {
		c.suppressed++
		return false, 0
	}
	c.lines++
	suppressed, c.suppressed = c.suppressed, 0
	return true, suppressed
}

func (d *denials) counts() (byCode, byQuota map[string]uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	byCode = map[string]uint64{}
	for code, c := range d.byCode {
		byCode[code] = c.total
	}
	return byCode, maps.Clone(d.byQuota)
}

// recentErrors remembers the last errors that were counted. An operation that calls another one returns the same
// error, which must count once.
type recentErrors struct {
	mu   sync.Mutex
	ring [64]*api.Error
	next int
}

func (r *recentErrors) add(e *api.Error) (isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.ring[:], e) {
		return false
	}
	r.ring[r.next], r.next = e, (r.next+1)%len(r.ring)
	return true
}

// Denied counts and logs err under the caller's fleet if it denies access. It ignores other errors.
func (m *Meter) Denied(c api.Caller, operation string, err error) {
	m.DeniedIn(c.Fleet, c, operation, err)
}

// DeniedIn is like Denied for a request that concerns the given fleet.
func (m *Meter) DeniedIn(fleet string, c api.Caller, operation string, err error) {
	e, ok := errors.AsType[*api.Error](err)
	if ok && (e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden || e.Code == "too_many_wrong_tokens") && m.recent.add(e) {
		m.record(fleet, c, operation, "", e)
	}
}

// NotAuthenticated adds a request to a streak if err rejects its token or role. A single such request is often a typing
// mistake, so it is not final.
func (m *Meter) NotAuthenticated(c api.Caller, err error) {
	const communicationLayer = 2
	if e, ok := errors.AsType[*api.Error](err); ok && e.Layer == communicationLayer {
		cause := text.Header(c.Name, maxLoggedBytes) + " got " + causeOf(e)
		m.Streaks.Fail(streak.Key{Kind: streak.Request, Fleet: c.Fleet}, streak.Failure{Millis: m.r.LedgerMillis(), Serial: m.r.Random(), Cause: cause})
	}
}

// RefusedByRule adds a task that the rules have refused to the streak of its capability.
func (m *Meter) RefusedByRule(fleet, capability string, e *api.Error) {
	key := streak.Key{Kind: streak.Submission, Fleet: fleet, Subject: capability}
	m.Streaks.Fail(key, streak.Failure{Millis: m.r.LedgerMillis(), Serial: m.r.Random(), Cause: causeOf(e), Final: true})
}

func causeOf(e *api.Error) string {
	return e.Code + ": " + text.Header(text.Redact(e.Detail), maxLoggedBytes)
}

// OverQuota counts and logs a task that exceeded one of its fleet's quotas.
func (m *Meter) OverQuota(fleet string, c api.Caller, operation, quota string, e *api.Error) {
	m.record(fleet, c, operation, quota, e)
}

// maxLoggedBytes limits each value in a log line that comes from a request.
const maxLoggedBytes = 256

func (m *Meter) record(fleet string, c api.Caller, operation, quota string, e *api.Error) {
	log, suppressed := m.of(fleet).denials.add(e.Code, quota, m.r.Cfg.Now())
	if !log {
		return
	}
	detail := e.Detail
	if e.Task != "" { // the detail may quote the task's data, such as an approver's reason, and no erasure reaches a log
		detail = "see task " + e.Task
	}
	m.r.Cfg.Logger.Warn("request denied", "layer", "L7", "code", e.Code, "caller", c.Name, "token_id", c.Token, "operation", operation,
		"fleet", fleet, "detail", text.Header(text.Redact(detail), maxLoggedBytes), "suppressed", suppressed)
}
