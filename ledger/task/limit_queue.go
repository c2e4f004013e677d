package task

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// This file is the home shard's side of a concurrency or rate limit; limit_slot.go is a task's.
//
// A limit has keys, and a key has requests. A key exists only while it has a request, and a request
// only while it waits, holds a slot or has a start in the window. Each limit keeps a heap of the keys
// that their own figures would admit, so no operation visits the backlog or the other keys.

// limitTable is the component that grants the slots of the limits whose home is this shard.
//
// It owns those limits with their keys and requests. It needs the [applyContext], the outbox for its grants, and the list
// of changed rows. It never reads a task: even a task in this shard asks for its slot by letter.
type limitTable struct {
	*applyContext
	outbox  *outbox
	changed *changedRows
	scratch []byte // for encoding a row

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

	batches map[batchID]waitingBatch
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
	id       shard.TaskID
	round    uint32
	priority Priority
	lane     uint8
	state    requestState
	seq      uint64 // order of arrival
	batch    uint64 // seq of the first waiting request of its batch; 0 before Format4
	started  int64  // when the shard learned of the lease; 0: no start in the window
	place    int    // in the key's queue while it waits, and later in the limit's window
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
	return cmp.Or(cmp.Compare(o.priority, q.priority), cmp.Compare(q.id.Millis(), o.id.Millis()),
		cmp.Compare(cmp.Or(q.batch, q.seq), cmp.Or(o.batch, o.seq)), slices.Compare(q.id[8:], o.id[8:]), cmp.Compare(q.seq, o.seq)) < 0
}

// count adds a request to the counts and heaps of its key and limit, or with sign -1 removes it.
func (q *request) count(sign int) {
	k := q.key
	if q.state == requestWaiting {
		k.of.countBatch(q, sign)
	}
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

func (s *limitTable) nextSeq() uint64 {
	s.seq++
	s.saveRow(prefixLimit, &s.meta, s.appendMeta(s.scratch[:0]))
	return s.seq
}

// setRequest changes a request's state and start, and deletes the request and its key once they are idle.
func (s *limitTable) setRequest(q *request, state requestState, started int64) {
	q.count(-1)
	if q.state, q.started = state, started; state == requestOver && started == 0 {
		delete(s.requests, q.name)
		s.saveRow(prefixLimitRequest, &q.limitRow, nil)
	} else {
		q.count(1)
		s.saveRow(prefixLimitRequest, &q.limitRow, q.appendRow(s.scratch[:0]))
	}
	k := q.key
	if k.rank(); k.requests == 0 {
		k.of.keys--
		delete(s.keys, k.name)
		s.saveRow(prefixLimitKey, &k.limitRow, nil)
	}
}

// sendToBack gives a key the last turn.
func (s *limitTable) sendToBack(k *limitKey) {
	for lane := range limitLanes {
		k.of.ready[lane].set(keyLane{k, lane}, false)
	}
	k.turn = s.nextSeq()
	k.rank()
	s.saveRow(prefixLimitKey, &k.limitRow, k.appendRow(s.scratch[:0]))
}

// limitFor returns a limit's state, which it creates if necessary. The caller must then call [limitTable.serve].
func (s *limitTable) limitFor(n LimitName) *limit {
	name := n.rowName()
	l := s.limits[name]
	if l == nil {
		l = &limit{limitRow: limitRow{name: name}, LimitName: n}
		s.addLimit(l)
		s.saveRow(prefixLimit, &l.limitRow, l.appendRow(s.scratch[:0]))
	}
	return l
}

func (s *limitTable) use(c *LimitUse) shard.Outcome {
	if c.Phase == 0 || c.Phase >= limitPhaseEnd || c.Priority > PriorityCritical || len(c.Key) > MaxLimitKeyBytes || c.Phase <= LimitHold && !c.LimitName.valid() {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the phase or the priority is unknown, or a name is missing or too long"}
	}
	q := s.requests[requestRowName(c.ID, c.Round)]
	switch {
	case q == nil && c.Phase <= LimitHold:
		q = s.newRequest(c)
	case q == nil, c.Phase <= LimitHold, q.state == requestOver, c.Phase == LimitBegun && q.state != requestGranted:
		return shard.Outcome{ID: c.ID, Replayed: true}
	default:
		state, started := requestOver, q.started
		if c.Phase == LimitBegun {
			state = requestLeased
		}
		if q.state == requestGranted && q.lane == laneStart && c.Phase != LimitUnused && q.key.of.rule.WindowMillis > 0 {
			started = max(s.now, 1) // never before the lease, whatever the other shard's clock says
		}
		s.setRequest(q, state, started)
	}
	s.serve(q.key.of, maxLimitSteps)
	return shard.Outcome{ID: c.ID}
}

func (s *limitTable) newRequest(c *LimitUse) *request {
	l := s.limitFor(c.LimitName)
	name := l.keyRowName(c.Key)
	k := s.keys[name]
	if k == nil {
		k = &limitKey{limitRow: limitRow{name: name}, of: l}
		s.addKey(k)
	}
	if k.waiting == 0 {
		s.sendToBack(k)
	}
	q := &request{limitRow: limitRow{name: requestRowName(c.ID, c.Round)}, key: k, id: c.ID, round: c.Round, priority: c.Priority, seq: s.nextSeq()}
	if s.journal.Rules >= shard.Format4 {
		q.batch = cmp.Or(l.batches[batchOf(q.id)].seq, q.seq)
	}
	if c.Phase == LimitAsk {
		q.lane = laneStart
	}
	if c.Phase == LimitHold { // the grant makes the task's shard free the slot if this letter is out of date
		q.state = requestLeased
		s.sendGrant(q, false)
	}
	s.addRequest(q)
	s.saveRow(prefixLimitRequest, &q.limitRow, q.appendRow(s.scratch[:0]))
	return q
}

func (s *limitTable) sendGrant(q *request, revoke bool) {
	s.outbox.send(q.id.Shard(), &LimitGrant{ID: q.id, Round: q.round, Home: s.shard, Revoke: revoke, Keep: q.key.of.rule.Unfinished})
}

// nextRequest returns the request whose turn it is, or nil if the limit admits none.
func (s *limitTable) nextRequest(l *limit) *request {
	if l.rule == (LimitRule{}) || len(s.uncounted) > 0 {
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
func (s *limitTable) serve(l *limit, steps int) int {
	if l.pausedUntil != 0 && l.pausedUntil <= s.now {
		l.pausedUntil = 0
		s.saveRow(prefixLimit, &l.limitRow, l.appendRow(s.scratch[:0]))
	}
	for ; steps > 0 && len(l.window) > 0 && l.window[0].started+l.rule.WindowMillis <= s.now; steps-- {
		s.setRequest(l.window[0], l.window[0].state, 0)
	}
	for ; steps > 0; steps-- {
		q := s.nextRequest(l)
		if q == nil {
			break
		}
		s.setRequest(q, requestGranted, 0)
		s.sendToBack(q.key)
		s.sendGrant(q, false)
	}
	if s.schedule(l); l.requests == 0 && l.rule == (LimitRule{}) {
		delete(s.limits, l.name)
		s.saveRow(prefixLimit, &l.limitRow, nil)
	}
	s.shrink()
	return steps
}

// schedule sets the time at which a limit next has work. It is derived from the rows alone, so it is the
// same on a replica that was loaded from a checkpoint.
func (s *limitTable) schedule(l *limit) {
	s.due.set(l, false)
	l.due = l.pausedUntil
	if len(l.window) > 0 {
		at := l.window[0].started + l.rule.WindowMillis
		if l.waiting == 0 {
			at += limitSweepMillis
		}
		l.due = min(at, cmp.Or(l.due, at))
	}
	if s.nextRequest(l) != nil {
		l.due = 1 // at once
	}
	s.due.set(l, l.due != 0)
}

func (s *limitTable) serveDue() shard.Outcome {
	for steps := maxLimitSteps; steps > 0 && len(s.due) > 0 && s.due[0].due <= s.now; {
		steps = s.serve(s.due[0], steps) - 1
	}
	return shard.Outcome{}
}

func (s *limitTable) put(c *LimitPut) shard.Outcome {
	switch {
	case !c.LimitName.valid() || !c.Rule.valid():
		return shard.Outcome{Code: shard.Invalid, Detail: "the limit's name is missing or too long, or a figure is out of range"}
	case c.Rule.Unfinished && s.journal.Rules < shard.Format5:
		return shard.Outcome{Code: shard.UpgradeNotFinished, Detail: "a limit on unfinished tasks requires ledger format 5"}
	case c.AsOf < s.asOf:
		return shard.Outcome{Code: shard.NotDue}
	}
	s.asOf = c.AsOf
	s.saveRow(prefixLimit, &s.meta, s.appendMeta(s.scratch[:0]))
	l := s.limitFor(c.LimitName)
	old := l.rule
	if c.Rule != old {
		l.rule, l.pausedUntil = c.Rule, 0
		s.saveRow(prefixLimit, &l.limitRow, l.appendRow(s.scratch[:0]))
	}
	if c.Rule != old && l.requests > 0 {
		for _, k := range s.keys { // the order of a heap's items does not depend on the order of insertion
			if k.of == l {
				k.rank()
			}
		}
		if c.Rule.stricter(old) {
			s.repeatGrants(true, func(q *request) bool { return q.key.of == l && q.state == requestGranted })
		}
	}
	s.serve(l, maxLimitSteps)
	return shard.Outcome{Replayed: c.Rule == old}
}

// repeatGrants sends the grants of the selected requests again. With revoke, tasks that have no agent yet ask again.
func (s *limitTable) repeatGrants(revoke bool, selected func(*request) bool) {
	var granted []*request
	for _, q := range s.requests {
		if selected(q) {
			granted = append(granted, q)
		}
	}
	slices.SortFunc(granted, func(a, b *request) int { return cmp.Compare(a.seq, b.seq) })
	for _, q := range granted {
		s.sendGrant(q, revoke)
	}
}

// Rows of a limit's home shard. Each name is a hash, so the shard does not store the text of a key.
//
//	'G' zeros         sequence number, AsOf, shards that are not recounted (count, then numbers)
//	'G' limit name    fleet, name, rule, paused until
//	'H' key name      limit name (16 bytes), turn
//	'I' request name  key name, task ID (16 bytes each), round, priority, lane, state (u8 each), seq, started, batch (if any)
const (
	prefixLimit        = 'G'
	prefixLimitKey     = 'H'
	prefixLimitRequest = 'I'
)

// limitRow is the checkpoint row of a limit, key or request.
type limitRow struct {
	name [16]byte
	hash uint64 // its share of limitTable.sum; 0: the row does not exist
}

func (n LimitName) rowName() [16]byte           { return wire.KeyHash([]byte(n.Fleet), []byte(n.Name)) }
func (l *limit) keyRowName(key string) [16]byte { return wire.KeyHash(l.name[:], []byte(key)) }

func requestRowName(id shard.TaskID, round uint32) [16]byte {
	return wire.KeyHash(id[:], binary.BigEndian.AppendUint32(make([]byte, 0, 4), round))
}

// saveRow notes a row's new value for the digest and the next checkpoint. A nil value deletes the row.
func (s *limitTable) saveRow(prefix byte, row *limitRow, value []byte) {
	s.rehash(row, value)
	if value != nil {
		s.scratch = value[:0] // keep the scratch buffer
	}
	s.changed.add(prefix, row.name)
}

func (s *limitTable) rehash(row *limitRow, value []byte) {
	s.sum -= row.hash
	if row.hash = 0; value != nil {
		row.hash = wire.HashBytes(binary.BigEndian.Uint64(row.name[:]), value) | 1
	}
	s.sum += row.hash
}

func (s *limitTable) appendMeta(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, s.seq), s.asOf), uint64(len(s.uncounted)))
	for _, shard := range s.uncounted {
		dst = wire.AppendUint(dst, uint64(shard))
	}
	return dst
}

func (l *limit) appendRow(dst []byte) []byte {
	return wire.AppendInt(l.rule.append(l.LimitName.append(dst)), l.pausedUntil)
}

func (k *limitKey) appendRow(dst []byte) []byte {
	return wire.AppendUint(append(dst, k.of.name[:]...), k.turn)
}

func (q *request) appendRow(dst []byte) []byte {
	dst = wire.AppendUint(append(append(dst, q.key.name[:]...), q.id[:]...), uint64(q.round))
	dst = wire.AppendInt(wire.AppendUint(append(dst, uint8(q.priority), q.lane, uint8(q.state)), q.seq), q.started)
	if q.batch != 0 {
		dst = wire.AppendUint(dst, q.batch)
	}
	return dst
}

// row encodes a row for the checkpoint, or returns nil if it was deleted.
func (s *limitTable) row(x extra) []byte {
	if x.prefix == prefixLimit && x.name == [16]byte{} {
		return s.appendMeta(nil)
	} else if l := s.limits[x.name]; x.prefix == prefixLimit && l != nil {
		return l.appendRow(nil)
	} else if k := s.keys[x.name]; x.prefix == prefixLimitKey && k != nil {
		return k.appendRow(nil)
	} else if q := s.requests[x.name]; x.prefix == prefixLimitRequest && q != nil {
		return q.appendRow(nil)
	}
	return nil
}

func (s *limitTable) addLimit(l *limit) {
	if s.limits == nil {
		s.limits = map[[16]byte]*limit{}
	}
	s.limits[l.name] = l
}

func (s *limitTable) addKey(k *limitKey) {
	if s.keys == nil {
		s.keys, s.requests = map[[16]byte]*limitKey{}, map[[16]byte]*request{}
	}
	s.keys[k.name] = k
	k.of.keys++
}

func (s *limitTable) addRequest(q *request) {
	s.requests[q.name] = q
	q.count(1)
	q.key.rank()
}

// shrink frees the maps of an idle shard, because a map keeps its largest size.
func (s *limitTable) shrink() {
	if len(s.keys) == 0 {
		s.keys, s.requests = nil, nil
	}
}

// restore loads the rows from the checkpoint.
func (s *limitTable) restore(scan func(byte, func([16]byte, *wire.Reader)) error) error {
	for _, rows := range []struct {
		prefix byte
		load   func([16]byte, *wire.Reader)
	}{{prefixLimit, s.loadLimit}, {prefixLimitKey, s.loadKey}, {prefixLimitRequest, s.loadRequest}} {
		if err := scan(rows.prefix, rows.load); err != nil {
			return err
		}
	}
	for _, l := range s.limits {
		s.schedule(l)
	}
	return nil
}

func (s *limitTable) loadLimit(name [16]byte, r *wire.Reader) {
	if name == [16]byte{} {
		s.seq, s.asOf = r.Uint(), r.Uint()
		for range r.Count(1) {
			s.uncounted = append(s.uncounted, r.Uint32())
		}
		s.rehash(&s.meta, r.Data)
		return
	}
	l := &limit{limitRow: limitRow{name: name}, LimitName: readLimitName(r), rule: readLimitRule(r), pausedUntil: r.Int()}
	if l.rowName() != name || !l.rule.valid() {
		r.Fail("invalid limit")
	}
	s.addLimit(l)
	s.rehash(&l.limitRow, r.Data)
}

func (s *limitTable) loadKey(name [16]byte, r *wire.Reader) {
	var of [16]byte
	r.Fixed(of[:])
	k := &limitKey{limitRow: limitRow{name: name}, of: s.limits[of], turn: r.Uint()}
	if k.of == nil {
		r.Fail("a key of an unknown limit")
		return
	}
	s.addKey(k)
	s.rehash(&k.limitRow, r.Data)
}

func (s *limitTable) loadRequest(name [16]byte, r *wire.Reader) {
	var key [16]byte
	q := &request{limitRow: limitRow{name: name}}
	r.Fixed(key[:])
	r.Fixed(q.id[:])
	q.key, q.round, q.priority, q.lane, q.state = s.keys[key], r.Uint32(), Priority(r.U8()), r.U8(), requestState(r.U8())
	if q.seq, q.started = r.Uint(), r.Int(); q.key == nil || q.lane >= limitLanes || q.state >= requestStateEnd {
		r.Fail("invalid request for a slot")
		return
	}
	if len(r.Rest()) > 0 {
		q.batch = r.Uint()
	}
	s.addRequest(q)
	s.rehash(&q.limitRow, r.Data)
}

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
		fn(l.LimitName, l.rule, t.limits.usageOf(l))
	}
}

func (s *limitTable) usageOf(l *limit) LimitUsage {
	u := LimitUsage{Running: l.running, Waiting: l.waiting, Starts: l.starts, Keys: l.keys, PausedMillis: l.pausedUntil, Recounting: len(s.uncounted) > 0}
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
	return l.rule, t.limits.usageOf(l), ofKey
}

// LimitBlockers returns the oldest tasks, up to most, whose slots keep a key's tasks waiting. It visits every request.
func (t *Tasks) LimitBlockers(n LimitName, key string, most int) (ids []shard.TaskID) {
	l := t.limits.limits[n.rowName()]
	if l == nil {
		return nil
	}
	k := t.limits.keys[l.keyRowName(key)]
	keyFull := k != nil && !k.admits(laneResume, l.rule.RunningEach, 0)
	if !keyFull && l.admits(laneResume, l.rule.Running, 0) {
		return nil
	}
	for _, q := range t.limits.requests {
		holds := q.state == requestGranted || q.state == requestLeased
		competes := q.key == k || !keyFull && q.key.of == l
		if holds && competes {
			ids = append(ids, q.id)
		}
	}
	slices.SortFunc(ids, func(a, b shard.TaskID) int { return cmp.Or(cmp.Compare(a.Millis(), b.Millis()), a.Compare(b)) })
	return ids[:min(len(ids), most)]
}

// LimitsDueMillis returns the ledger time from which [LimitsDue] has work, or 0. It also returns the number of
// requests for slots that the shard keeps in memory.
func (t *Tasks) LimitsDueMillis() (millis int64, requests int) {
	if len(t.limits.due) > 0 {
		millis = t.limits.due[0].due
	}
	return millis, len(t.limits.requests)
}

// postpone keeps a forward jump of the clock from emptying the windows.
func (s *limitTable) postpone(step shard.SkippedTime, since int64) {
	for _, l := range s.limits { // the result does not depend on the order
		for _, q := range l.window { // the heap keeps its order
			if q.started < since {
				continue
			}
			q.started += step.Millis()
			s.saveRow(prefixLimitRequest, &q.limitRow, q.appendRow(s.scratch[:0]))
		}
		if step.Postpone(&l.pausedUntil) {
			s.saveRow(prefixLimit, &l.limitRow, l.appendRow(s.scratch[:0]))
		}
		s.schedule(l)
	}
}

// resetAfterRestore forgets every request and every letter about one. Survivors, and backups that involve
// older nodes, have shards from different times, which may disagree. The tasks ask again, and the home shard grants
// nothing until each shard has listed the slots that are still in use.
//
// The starts after the backup are lost, so a limit with a rate also grants no start for one window.
func (s *limitTable) resetAfterRestore(shards uint32) {
	s.outbox.discard(kindLimitPut, kindLimitHolders)
	if s.meta.hash == 0 {
		return
	}
	for _, q := range s.requests { // the result does not depend on the order
		s.setRequest(q, requestOver, 0)
	}
	s.asOf, s.uncounted = 0, nil
	for shard := uint32(1); shard < shards; shard++ {
		s.uncounted = append(s.uncounted, shard)
		s.outbox.send(shard, &LimitRecount{Home: s.shard})
	}
	s.saveRow(prefixLimit, &s.meta, s.appendMeta(s.scratch[:0]))
	for _, l := range s.limits {
		if l.rule.WindowMillis > 0 {
			l.pausedUntil = s.now + l.rule.WindowMillis
			s.saveRow(prefixLimit, &l.limitRow, l.appendRow(s.scratch[:0]))
		}
		s.serve(l, 0)
	}
}

func (s *limitTable) countHolders(c *LimitHolders) shard.Outcome {
	at := slices.Index(s.uncounted, c.Shard)
	if at < 0 {
		return shard.Outcome{}
	}
	for i := range c.Holds {
		s.use(&c.Holds[i])
	}
	s.uncounted = slices.Delete(s.uncounted, at, at+1)
	s.saveRow(prefixLimit, &s.meta, s.appendMeta(s.scratch[:0]))
	for _, l := range s.limits { // LimitsDue grants the slots, in a deterministic order
		s.schedule(l)
	}
	return shard.Outcome{}
}

func (s *limitTable) ofFleet(fleet string, after [16]byte) ([]FleetRow, [16]byte, error) {
	var all []FleetRow
	for name, l := range s.limits {
		if l.Fleet == fleet {
			all = append(all, FleetRow{Name: name})
		}
	}
	return pageOfRows(all, after)
}
