package ledger

// LimitUsage is the state of a limit, or of one of its keys, in its home shard.
type LimitUsage struct {
	Running, Waiting int   // tasks that hold a slot, and tasks that wait for one
	Starts           int   // starts in the window, including those of tasks that have a slot but no agent yet
	Keys             int   // for a limit: the keys that have any of these
	PausedMillis     int64 // for a limit: the end of the pause after a restore; 0: none
	Recounting       bool  // for a limit: after a restore, some shard has not reported its slots
}

// Limits calls fn for each limit of this home shard, in no particular order. The rule is zero for a limit that
// does not exist, but that tasks refer to.
func (t *Tasks) Limits(fn func(LimitName, LimitRule, LimitUsage)) {
	for _, l := range t.limits.limits {
		fn(l.LimitName, l.rule, t.usageOf(l))
	}
}

func (t *Tasks) usageOf(l *limit) LimitUsage {
	u := LimitUsage{Running: l.running, Waiting: l.waiting, Starts: l.starts, Keys: l.keys, PausedMillis: l.pausedUntil, Recounting: len(t.limits.uncounted) > 0}
	if l.rule.WindowMillis == 0 {
		u.Starts = 0
	}
	return u
}

// Limit returns a limit of this home shard, with its usage and that of one key.
func (t *Tasks) Limit(n LimitName, key string) (rule LimitRule, all, ofKey LimitUsage) {
	l := t.limits.limits[n.rowName()]
	if l == nil {
		return rule, all, ofKey
	}
	if k := t.limits.keys[l.keyRowName(key)]; k != nil {
		ofKey = LimitUsage{Running: k.running, Waiting: k.waiting, Starts: k.starts}
	}
	return l.rule, t.usageOf(l), ofKey
}

// LimitsDueMillis returns the ledger time from which [LimitsDue] has work, or 0. It also returns the number of
// requests for slots that the shard keeps in memory.
func (t *Tasks) LimitsDueMillis() (millis int64, requests int) {
	if len(t.limits.due) > 0 {
		millis = t.limits.due[0].due
	}
	return millis, len(t.limits.requests)
}
