package ledger

import (
	"cmp"
	"slices"
)

// This file is the home shard's side of a concurrency or rate limit; limit_slot.go is a task's.
//
// A limit has keys, and a key has requests. A key exists only while it has a request, and a request
// only while it waits, holds a slot or has a start in the window. Each limit keeps a heap of the keys
// that their own figures would admit, so no operation visits the backlog or the other keys.

const (
	// maxLimitSteps bounds the grants and expiries of one command. [LimitsDue] continues the work.
	maxLimitSteps = 1024
	// limitSweepMillis delays the expiry of starts that no task waits for, to save log entries.
	limitSweepMillis = 1000
)

// A request waits in one of two lanes, because the rate must not hold up a task that resumes.
const (
	laneResume = iota
	laneStart
	limitLanes
)

// limitCounts counts the requests of a key or a limit.
type limitCounts struct {
	requests int // all of them
	waiting  int
	running  int // hold a slot
	starts   int // have a start in the window, or may start at any moment
}

// admits reports whether the figures allow one more task from the lane.
func (n *limitCounts) admits(lane int, running, starts uint32) bool {
	return (running == 0 || n.running < int(running)) && (lane == laneResume || starts == 0 || n.starts < int(starts))
}

type limit struct {
	limitRow
	LimitName
	rule        LimitRule
	pausedUntil int64 // after a restore: no start is granted before this time; 0: not paused

	limitCounts
	keys   int
	ready  [limitLanes]minHeap[keyLane] // the keys that may take a slot, by turn
	window minHeap[*request]            // the requests with a start in the window, oldest first
	due    int64                        // when LimitsDue has work; 0: never
	place  int                          // in limitTable.due
}

type limitKey struct {
	limitRow
	of   *limit
	turn uint64 // the key with the lowest turn gets the next slot

	limitCounts
	queue [limitLanes]minHeap[queued]
	place [limitLanes]int // in limit.ready
}

type requestState uint8

const (
	requestWaiting requestState = iota
	requestGranted              // holds a slot, and may be leased at any moment
	requestLeased
	requestOver // only its start remains
	requestStateEnd
)

// request is one round of a task.
type request struct {
	limitRow
	key      *limitKey
	id       TaskID
	round    uint32
	priority Priority
	lane     uint8
	state    requestState
	seq      uint64 // order of arrival
	started  int64  // when the shard learned of the lease; 0: no start in the window
	place    int    // in the key's queue while it waits, and later in the limit's window
}

// limitTable holds the limits whose home is this shard. The zero value is empty.
type limitTable struct {
	meta      limitRow
	seq       uint64   // last turn or arrival number
	asOf      uint64   // highest LimitPut.AsOf
	uncounted []uint32 // after a restore: the shards whose LimitHolders are missing; no slot is granted meanwhile

	limits   map[[16]byte]*limit
	keys     map[[16]byte]*limitKey
	requests map[[16]byte]*request
	due      minHeap[*limit]
	sum      uint64 // of the rows' hashes, for the shard's digest
}

func (l *limit) position() *int { return &l.place }
func (l *limit) before(o *limit) bool {
	return cmp.Or(cmp.Compare(l.due, o.due), slices.Compare(l.name[:], o.name[:])) < 0
}

// keyLane is a key in one of its limit's heaps.
type keyLane struct {
	*limitKey
	lane int
}

func (k keyLane) position() *int        { return &k.place[k.lane] }
func (k keyLane) before(o keyLane) bool { return k.turn < o.turn }

func (q *request) position() *int { return &q.place }
func (q *request) before(o *request) bool {
	return cmp.Or(cmp.Compare(q.started, o.started), cmp.Compare(q.seq, o.seq)) < 0
}

// queued orders a key's waiting requests by priority and then by the age of the task, so that a retry does
// not wait behind tasks that were submitted later.
type queued struct{ *request }

func (q queued) before(o queued) bool {
	return cmp.Or(cmp.Compare(o.priority, q.priority), cmp.Compare(q.id.Millis(), o.id.Millis()), cmp.Compare(q.seq, o.seq)) < 0
}

// count adds a request to the counts and heaps of its key and limit, or with sign -1 removes it.
func (q *request) count(sign int) {
	k := q.key
	for _, n := range [...]*limitCounts{&k.limitCounts, &k.of.limitCounts} {
		n.requests += sign
		if q.state == requestWaiting {
			n.waiting += sign
		} else if q.state != requestOver {
			n.running += sign
		}
		if q.started != 0 || q.state == requestGranted && q.lane == laneStart {
			n.starts += sign
		}
	}
	if q.state == requestWaiting {
		k.queue[q.lane].set(queued{q}, sign > 0)
	} else {
		k.of.window.set(q, sign > 0 && q.started != 0)
	}
}

// rank updates a key's place among the keys that may take a slot.
func (k *limitKey) rank() {
	for lane := range limitLanes {
		k.of.ready[lane].set(keyLane{k, lane}, len(k.queue[lane]) > 0 && k.admits(lane, k.of.rule.RunningEach, k.of.rule.StartsEach))
	}
}

func (t *Tasks) nextLimitSeq() uint64 {
	t.limits.seq++
	t.saveLimitRow(prefixLimit, &t.limits.meta, t.limits.appendMeta(t.row[:0]))
	return t.limits.seq
}

// setRequest changes a request's state and start, and deletes the request and its key once they are idle.
func (t *Tasks) setRequest(q *request, state requestState, started int64) {
	q.count(-1)
	if q.state, q.started = state, started; state == requestOver && started == 0 {
		delete(t.limits.requests, q.name)
		t.saveLimitRow(prefixLimitRequest, &q.limitRow, nil)
	} else {
		q.count(1)
		t.saveLimitRow(prefixLimitRequest, &q.limitRow, q.appendRow(t.row[:0]))
	}
	k := q.key
	if k.rank(); k.requests == 0 {
		k.of.keys--
		delete(t.limits.keys, k.name)
		t.saveLimitRow(prefixLimitKey, &k.limitRow, nil)
	}
}

// sendToBack gives a key the last turn.
func (t *Tasks) sendToBack(k *limitKey) {
	for lane := range limitLanes {
		k.of.ready[lane].set(keyLane{k, lane}, false)
	}
	k.turn = t.nextLimitSeq()
	k.rank()
	t.saveLimitRow(prefixLimitKey, &k.limitRow, k.appendRow(t.row[:0]))
}

// limitFor returns a limit's state, which it creates if necessary. The caller must then call [Tasks.serve].
func (t *Tasks) limitFor(n LimitName) *limit {
	name := n.rowName()
	l := t.limits.limits[name]
	if l == nil {
		l = &limit{limitRow: limitRow{name: name}, LimitName: n}
		t.limits.addLimit(l)
		t.saveLimitRow(prefixLimit, &l.limitRow, l.appendRow(t.row[:0]))
	}
	return l
}

func (t *Tasks) limitUse(c *LimitUse) Outcome {
	if c.Phase == 0 || c.Phase >= limitPhaseEnd || c.Priority > PriorityCritical || len(c.Key) > MaxLimitKeyBytes || c.Phase <= LimitHold && !c.LimitName.valid() {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the phase or the priority is unknown, or a name is missing or too long"}
	}
	q := t.limits.requests[requestRowName(c.ID, c.Round)]
	switch {
	case q == nil && c.Phase <= LimitHold:
		q = t.addRequest(c)
	case q == nil, c.Phase <= LimitHold, q.state == requestOver, c.Phase == LimitBegun && q.state != requestGranted:
		return Outcome{ID: c.ID, Replayed: true}
	default:
		state, started := requestOver, q.started
		if c.Phase == LimitBegun {
			state = requestLeased
		}
		if q.state == requestGranted && q.lane == laneStart && c.Phase != LimitUnused && q.key.of.rule.WindowMillis > 0 {
			started = max(t.now, 1) // never before the lease, whatever the other shard's clock says
		}
		t.setRequest(q, state, started)
	}
	t.serve(q.key.of, maxLimitSteps)
	return Outcome{ID: c.ID}
}

func (t *Tasks) addRequest(c *LimitUse) *request {
	l := t.limitFor(c.LimitName)
	name := l.keyRowName(c.Key)
	k := t.limits.keys[name]
	if k == nil {
		k = &limitKey{limitRow: limitRow{name: name}, of: l}
		t.limits.addKey(k)
	}
	if k.waiting == 0 {
		t.sendToBack(k)
	}
	q := &request{limitRow: limitRow{name: requestRowName(c.ID, c.Round)}, key: k, id: c.ID, round: c.Round, priority: c.Priority, seq: t.nextLimitSeq()}
	if c.Phase == LimitAsk {
		q.lane = laneStart
	}
	if c.Phase == LimitHold { // the grant makes the task's shard free the slot if this letter is out of date
		q.state = requestLeased
		t.sendToShard(q.id.Shard(), &LimitGrant{ID: q.id, Round: q.round, Home: t.shard})
	}
	t.limits.addRequest(q)
	t.saveLimitRow(prefixLimitRequest, &q.limitRow, q.appendRow(t.row[:0]))
	return q
}

// nextRequest returns the request whose turn it is, or nil if the limit admits none.
func (t *Tasks) nextRequest(l *limit) *request {
	if l.rule == (LimitRule{}) || len(t.limits.uncounted) > 0 {
		return nil
	}
	var next keyLane
	for lane, keys := range l.ready {
		open := len(keys) > 0 && l.admits(lane, l.rule.Running, l.rule.Starts) && (lane == laneResume || l.pausedUntil == 0)
		if open && (next.limitKey == nil || keys[0].before(next)) {
			next = keys[0]
		}
	}
	if next.limitKey == nil {
		return nil
	}
	return next.queue[next.lane][0].request
}

// serve expires a limit's old starts and grants its free slots, in at most the given number of steps.
// It returns the steps that are left.
func (t *Tasks) serve(l *limit, steps int) int {
	if l.pausedUntil != 0 && l.pausedUntil <= t.now {
		l.pausedUntil = 0
		t.saveLimitRow(prefixLimit, &l.limitRow, l.appendRow(t.row[:0]))
	}
	for ; steps > 0 && len(l.window) > 0 && l.window[0].started+l.rule.WindowMillis <= t.now; steps-- {
		t.setRequest(l.window[0], l.window[0].state, 0)
	}
	for ; steps > 0; steps-- {
		q := t.nextRequest(l)
		if q == nil {
			break
		}
		t.setRequest(q, requestGranted, 0)
		t.sendToBack(q.key)
		t.sendToShard(q.id.Shard(), &LimitGrant{ID: q.id, Round: q.round, Home: t.shard})
	}
	if t.scheduleLimit(l); l.requests == 0 && l.rule == (LimitRule{}) {
		delete(t.limits.limits, l.name)
		t.saveLimitRow(prefixLimit, &l.limitRow, nil)
	}
	t.limits.shrink()
	return steps
}

// scheduleLimit sets the time at which a limit next has work. It is derived from the rows alone, so it is the
// same on a replica that was loaded from a checkpoint.
func (t *Tasks) scheduleLimit(l *limit) {
	t.limits.due.set(l, false)
	l.due = l.pausedUntil
	if len(l.window) > 0 {
		at := l.window[0].started + l.rule.WindowMillis
		if l.waiting == 0 {
			at += limitSweepMillis
		}
		l.due = min(at, cmp.Or(l.due, at))
	}
	if t.nextRequest(l) != nil {
		l.due = 1 // at once
	}
	t.limits.due.set(l, l.due != 0)
}

func (t *Tasks) limitsDue() {
	for steps := maxLimitSteps; steps > 0 && len(t.limits.due) > 0 && t.limits.due[0].due <= t.now; {
		steps = t.serve(t.limits.due[0], steps) - 1
	}
}

func (t *Tasks) limitPut(c *LimitPut) Outcome {
	switch {
	case !c.LimitName.valid() || !c.Rule.valid():
		return Outcome{Code: Invalid, Detail: "the limit's name is missing or too long, or a figure is out of range"}
	case c.AsOf < t.limits.asOf:
		return Outcome{Code: NotDue}
	}
	t.limits.asOf = c.AsOf
	t.saveLimitRow(prefixLimit, &t.limits.meta, t.limits.appendMeta(t.row[:0]))
	l := t.limitFor(c.LimitName)
	old := l.rule
	if c.Rule != old {
		l.rule, l.pausedUntil = c.Rule, 0
		t.saveLimitRow(prefixLimit, &l.limitRow, l.appendRow(t.row[:0]))
	}
	if c.Rule != old && l.requests > 0 {
		for _, k := range t.limits.keys { // the order of a heap's items does not depend on the order of insertion
			if k.of == l {
				k.rank()
			}
		}
		if c.Rule.stricter(old) {
			t.revokeGrants(l)
		}
	}
	t.serve(l, maxLimitSteps)
	return Outcome{Replayed: c.Rule == old}
}

// revokeGrants makes the tasks that have a slot but no agent yet ask again.
func (t *Tasks) revokeGrants(l *limit) {
	var granted []*request
	for _, q := range t.limits.requests {
		if q.key.of == l && q.state == requestGranted {
			granted = append(granted, q)
		}
	}
	slices.SortFunc(granted, func(a, b *request) int { return cmp.Compare(a.seq, b.seq) })
	for _, q := range granted {
		t.sendToShard(q.id.Shard(), &LimitGrant{ID: q.id, Round: q.round, Home: t.shard, Revoke: true})
	}
}
