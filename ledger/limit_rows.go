package ledger

import "encoding/binary"

// Rows of a limit's home shard. Each name is a hash, so the shard does not store the text of a key.
//
//	'G' zeros         sequence number, AsOf, shards that are not recounted (count, then numbers)
//	'G' limit name    fleet, name, rule, paused until
//	'H' key name      limit name (16 bytes), turn
//	'I' request name  key name, task ID (16 bytes each), round, priority, lane, state (u8 each), seq, started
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

func (n LimitName) rowName() [16]byte           { return keyHash([]byte(n.Fleet), []byte(n.Name)) }
func (l *limit) keyRowName(key string) [16]byte { return keyHash(l.name[:], []byte(key)) }

func requestRowName(id TaskID, round uint32) [16]byte {
	return keyHash(id[:], binary.BigEndian.AppendUint32(make([]byte, 0, 4), round))
}

// saveLimitRow notes a row's new value for the digest and the next checkpoint. A nil value deletes the row.
func (t *Tasks) saveLimitRow(prefix byte, row *limitRow, value []byte) {
	t.limits.rehash(row, value)
	if value != nil {
		t.row = value[:0] // keep the scratch buffer
	}
	t.extras = append(t.extras, extra{prefix: prefix, name: row.name})
}

func (s *limitTable) rehash(row *limitRow, value []byte) {
	s.sum -= row.hash
	if row.hash = 0; value != nil {
		row.hash = hashBytes(binary.BigEndian.Uint64(row.name[:]), value) | 1
	}
	s.sum += row.hash
}

func (s *limitTable) appendMeta(dst []byte) []byte {
	dst = appendUint(appendUint(appendUint(dst, s.seq), s.asOf), uint64(len(s.uncounted)))
	for _, shard := range s.uncounted {
		dst = appendUint(dst, uint64(shard))
	}
	return dst
}

func (l *limit) appendRow(dst []byte) []byte {
	return appendInt(l.rule.append(l.LimitName.append(dst)), l.pausedUntil)
}

func (k *limitKey) appendRow(dst []byte) []byte {
	return appendUint(append(dst, k.of.name[:]...), k.turn)
}

func (q *request) appendRow(dst []byte) []byte {
	dst = appendUint(append(append(dst, q.key.name[:]...), q.id[:]...), uint64(q.round))
	return appendInt(appendUint(append(dst, uint8(q.priority), q.lane, uint8(q.state)), q.seq), q.started)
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

// loadLimits loads the rows from the checkpoint.
func (t *Tasks) loadLimits(scan func(byte, func([16]byte, *reader)) error) error {
	s := &t.limits
	for _, rows := range []struct {
		prefix byte
		load   func([16]byte, *reader)
	}{{prefixLimit, s.loadLimit}, {prefixLimitKey, s.loadKey}, {prefixLimitRequest, s.loadRequest}} {
		if err := scan(rows.prefix, rows.load); err != nil {
			return err
		}
	}
	for _, l := range s.limits {
		t.scheduleLimit(l)
	}
	return nil
}

func (s *limitTable) loadLimit(name [16]byte, r *reader) {
	if name == [16]byte{} {
		s.seq, s.asOf = r.uint(), r.uint()
		for range r.count(1) {
			s.uncounted = append(s.uncounted, r.uint32())
		}
		s.rehash(&s.meta, r.b)
		return
	}
	l := &limit{limitRow: limitRow{name: name}, LimitName: readLimitName(r), rule: readLimitRule(r), pausedUntil: r.int()}
	if l.rowName() != name || !l.rule.valid() {
		r.fail("invalid limit")
	}
	s.addLimit(l)
	s.rehash(&l.limitRow, r.b)
}

func (s *limitTable) loadKey(name [16]byte, r *reader) {
	var of [16]byte
	r.fixed(of[:])
	k := &limitKey{limitRow: limitRow{name: name}, of: s.limits[of], turn: r.uint()}
	if k.of == nil {
		r.fail("a key of an unknown limit")
		return
	}
	s.addKey(k)
	s.rehash(&k.limitRow, r.b)
}

func (s *limitTable) loadRequest(name [16]byte, r *reader) {
	var key [16]byte
	q := &request{limitRow: limitRow{name: name}}
	r.fixed(key[:])
	r.fixed(q.id[:])
	q.key, q.round, q.priority, q.lane, q.state = s.keys[key], r.uint32(), Priority(r.u8()), r.u8(), requestState(r.u8())
	if q.seq, q.started = r.uint(), r.int(); q.key == nil || q.lane >= limitLanes || q.state >= requestStateEnd {
		r.fail("invalid request for a slot")
		return
	}
	s.addRequest(q)
	s.rehash(&q.limitRow, r.b)
}
