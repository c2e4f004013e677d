package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// Every marksInterval, each process reports its replicas' applied positions to its peers. They
// persist the positions in the log and pass them to their own replicas (see attachKnownPosition).
// These messages are addressed to noShard.
//
// A report is version u8, then for each shard: shard u32, applied term u64, applied index u64 and
// journal digest u64. The log stores version u8, then raft ID u64, shard, term and index for each
// peer and shard, under the key 'r'. Integers are little-endian.
const (
	noShard      = ^uint32(0) // older versions drop messages for unknown shards
	tellVersion  = 2
	askVersion   = 3
	tellBytes    = reachBytes + 8
	reachVersion = 1
	reachBytes   = 4 + 8 + 8
	reachRepeat  = 30                     // an unchanged report is resent after this many intervals, in case it was missed
	askWait      = 250 * time.Millisecond // maximum wait for the peers' responses
)

var reachedKey = []byte{'r'}

// peerPositions tracks the applied positions received from and sent to peers.
type peerPositions struct {
	sync.Mutex
	of        map[uint64]map[uint32]logEnd // by peer and shard
	dirty     bool
	sent      map[uint64][]byte // last report sent to each peer on the current connection
	turns     int
	connected map[uint64]bool // peers that have reported on the current connection
	asked     map[uint64]bool // peers whose response is outstanding
	all       chan struct{}   // closed when all have responded
}

// handlePositionReport handles a peer's report, or its request for one.
func (s *Store) handlePositionReport(from uint64, msg []byte) error {
	if len(msg) == 1 && msg[0] == askVersion {
		s.replyWithPositions(from)
		return nil
	}
	list, err := decodeReach(msg)
	if err != nil {
		return fmt.Errorf("raftstore: applied-position report from %x: %w", from, err)
	}
	s.reached.Lock()
	defer s.reached.Unlock()
	for shard, at := range list {
		sh := s.shard(shard)
		if sh == nil {
			continue
		}
		sh.mail.call(func() { sh.recordDigest(sh.idleDigests, from, digestPoint{at.index, at.journal}) })
		if s.reached.note(from, shard, at.logEnd) {
			s.reached.dirty = true
			sh.mail.call(func() { sh.replica.Reached(from, at.term, at.index) })
		}
	}
	if s.reached.connected == nil {
		s.reached.connected = map[uint64]bool{}
	}
	s.reached.connected[from] = true
	s.reached.answered(from)
	return nil
}

// requestPositions requests a final report from the peers before shutdown. A peer's directory may be
// replaced by a stale copy while this process is stopped.
func (s *Store) requestPositions() {
	s.reached.Lock()
	s.reached.asked, s.reached.all = maps.Clone(s.reached.connected), make(chan struct{})
	peers, all := slices.Collect(maps.Keys(s.reached.asked)), s.reached.all
	s.reached.Unlock()
	if len(peers) == 0 {
		return
	}
	for _, id := range peers {
		s.cfg.Transport.Send(id, noShard, []byte{askVersion})
	}
	if b, ok := s.cfg.Transport.(Batcher); ok {
		b.Flush()
	}
	t := time.NewTimer(askWait)
	defer t.Stop()
	select {
	case <-all:
	case <-s.failed:
	case <-t.C:
	}
}

// replyWithPositions sends a peer the current applied positions.
func (s *Store) replyWithPositions(peer uint64) {
	var left atomic.Int64
	shards := s.all()
	left.Store(int64(len(shards)))
	done := func() {
		if left.Add(-1) == 0 {
			s.reached.Lock()
			delete(s.reached.sent, peer)
			s.reached.Unlock()
			s.reportPositions()
		}
	}
	for _, sh := range shards {
		if !sh.mail.call(func() { sh.forcePublish(); done() }) {
			done()
		}
	}
}

// answered records that a peer has responded or disconnected.
func (r *peerPositions) answered(peer uint64) {
	if !r.asked[peer] {
		return
	}
	if delete(r.asked, peer); len(r.asked) == 0 {
		close(r.all)
	}
}

// note records a replica's position and reports whether it advanced.
func (r *peerPositions) note(peer uint64, shard uint32, end logEnd) bool {
	if !r.of[peer][shard].before(end) {
		return false
	}
	if r.of == nil {
		r.of = map[uint64]map[uint32]logEnd{}
	}
	if r.of[peer] == nil {
		r.of[peer] = map[uint32]logEnd{}
	}
	r.of[peer][shard] = end
	return true
}

// remind passes the known peer positions to a replica.
func (r *peerPositions) remind(sh *shard) {
	r.Lock()
	defer r.Unlock()
	for peer, shards := range r.of {
		if end, known := shards[sh.id]; known {
			sh.replica.Reached(peer, end.term, end.index)
		}
	}
}

// forget resets a peer's connection state after the connection breaks.
func (r *peerPositions) forget(peer uint64) {
	r.Lock()
	defer r.Unlock()
	delete(r.sent, peer)
	delete(r.connected, peer)
	r.answered(peer)
}

// reportPositions sends the applied positions to each peer that does not have them yet.
func (s *Store) reportPositions() {
	msg, peers := []byte{tellVersion}, map[uint64]bool{}
	for _, sh := range s.all() {
		st := sh.status.Load()
		for _, id := range slices.Concat(st.Voters, st.Learners) {
			peers[id] = id != s.cfg.RaftID
		}
		if !st.Doubtful && st.reach.index > bootIndex {
			msg = binary.LittleEndian.AppendUint64(appendReach(msg, sh.id, st.reach.logEnd), st.reach.journal)
		}
	}
	s.reached.Lock()
	defer s.reached.Unlock()
	maps.DeleteFunc(s.reached.of, func(id uint64, _ map[uint32]logEnd) bool { return !peers[id] }) // removed peers never return
	if s.reached.turns++; s.reached.sent == nil || s.reached.turns%reachRepeat == 0 {
		s.reached.sent = map[uint64][]byte{}
	}
	for id, other := range peers {
		if other && len(msg) > 1 && !bytes.Equal(s.reached.sent[id], msg) {
			s.cfg.Transport.Send(id, noShard, msg)
			s.reached.sent[id] = msg
		}
	}
	if b, ok := s.cfg.Transport.(Batcher); ok {
		b.Flush()
	}
}

// persistPositions persists the peer positions if they have changed.
func (s *Store) persistPositions() error {
	s.reached.Lock()
	dirty := s.reached.dirty
	s.reached.dirty = false
	value := []byte{reachVersion}
	for peer, shards := range s.reached.of {
		for shard, end := range shards {
			value = appendReach(binary.LittleEndian.AppendUint64(value, peer), shard, end)
		}
	}
	s.reached.Unlock()
	if !dirty {
		return nil
	}
	var b wal.Batch
	b.Set(reachedKey, value)
	return s.disk.logDB.Apply(&b)
}

// loadPositions loads the persisted peer positions.
func (s *Store) loadPositions() error {
	v, found := s.disk.logDB.Get(reachedKey)
	if !found {
		return nil
	}
	if v[0] != reachVersion || len(v[1:])%(8+reachBytes) != 0 {
		return fmt.Errorf("applied positions of peers: %w", ErrCorrupt)
	}
	for v = v[1:]; len(v) > 0; v = v[8+reachBytes:] {
		shard, end := readReach(v[8:])
		s.reached.note(binary.LittleEndian.Uint64(v), shard, end)
	}
	return nil
}

func appendReach(b []byte, shard uint32, end logEnd) []byte {
	return append(binary.LittleEndian.AppendUint32(b, shard), u64s(end.term, end.index)...)
}

func readReach(b []byte) (shard uint32, end logEnd) {
	return binary.LittleEndian.Uint32(b), logEnd{binary.LittleEndian.Uint64(b[4:]), binary.LittleEndian.Uint64(b[12:])}
}

// appliedPosition is a replica's applied position and its journal digest at that position. The digest is
// equal on all replicas at the same index.
type appliedPosition struct {
	logEnd
	journal uint64
}

func decodeReach(msg []byte) (map[uint32]appliedPosition, error) {
	if len(msg) == 0 || msg[0] != tellVersion {
		return nil, errors.New("unknown message version")
	}
	if b := msg[1:]; len(b)%tellBytes != 0 || len(b)/tellBytes > MaxShards {
		return nil, fmt.Errorf("%d bytes: %w", len(msg), ErrMalformed)
	}
	list := map[uint32]appliedPosition{}
	for b := msg[1:]; len(b) > 0; b = b[tellBytes:] {
		shard, end := readReach(b)
		if end.term == 0 || max(end.term, end.index) >= maxIndex {
			return nil, fmt.Errorf("entry %d of term %d: %w", end.index, end.term, ErrMalformed)
		}
		list[shard] = appliedPosition{end, binary.LittleEndian.Uint64(b[reachBytes:])}
	}
	return list, nil
}
