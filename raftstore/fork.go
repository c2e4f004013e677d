package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Raft assumes that a leader has every committed entry. That fails if the leader was elected by
// replicas that lost entries, because a stale data directory was restored or a disk lost synced
// writes. Raft does not detect such a fork. A replica that still has the entries may hold the only
// copy of acknowledged data, so it stops permanently and preserves its directory.

// contradicted returns the index of the first committed entry that conflicts with an append, or 0.
func (r *Replica) contradicted(m *pb.Message) uint64 {
	if m.GetIndex() >= r.commit || m.GetTerm() < r.term {
		return 0 // common case
	}
	newest, err := r.cfg.Log.Term(r.commit)
	if err != nil {
		return 0
	}
	differs := func(index, term uint64) bool {
		own, err := r.cfg.Log.Term(index)
		if err != nil { // truncated; terms never decrease
			return term > newest
		}
		return term != own
	}
	if differs(m.GetIndex(), m.GetLogTerm()) {
		return m.GetIndex()
	}
	for _, e := range m.GetEntries() {
		if e.GetIndex() > r.commit {
			break
		}
		if differs(e.GetIndex(), e.GetTerm()) {
			return e.GetIndex()
		}
	}
	return 0
}

// aheadError means that a follower acknowledged entries of this leader's term that the leader never
// wrote. The follower has a different history of the same term, so the leader drops the message and
// notifies the follower.
type aheadError struct{ index, last uint64 }

func (e *aheadError) Error() string {
	return fmt.Sprintf("acknowledgement of index %d beyond %d: %v", e.index, e.last, ErrMalformed)
}

func (e *aheadError) Unwrap() error { return ErrMalformed }

// A noteAhead message is 0 u8, kind u8, the leader's term u64 and its last index u64,
// little-endian.
const (
	noteAhead   = 4
	aheadLength = 2 + 8 + 8
)

// ahead handles a leader's report that this replica acknowledged entries beyond the leader's log.
func (s *shard) ahead(from uint64, msg []byte) error {
	if len(msg) != aheadLength {
		return fmt.Errorf("unrecognized control message of %d bytes: %w", len(msg), ErrMalformed)
	}
	term, last := binary.LittleEndian.Uint64(msg[2:]), binary.LittleEndian.Uint64(msg[10:])
	s.mail.call(func() {
		if r := s.replica; r.term == term && r.lead == from && r.commit > last {
			err := s.preserveOnFork(&forkError{from, last + 1, fmt.Sprintf("this replica committed the log up to index %d", r.commit)})
			s.env.fatal(fmt.Errorf("shard %d: %w", s.id, err))
		}
	})
	return nil
}

// forkError means that other replicas lost entries that this replica committed.
type forkError struct {
	leader, index uint64 // index is the first entry known to be missing on the leader
	what          string
}

func (e *forkError) Error() string {
	return fmt.Sprintf("%s, but leader %x lacks that data: other replicas lost acknowledged entries", e.what, e.leader)
}

func (e *forkError) Unwrap() error { return ErrDiverged }

const keepHint = "keep this directory, which may hold the only copy of the lost data; `quorate restore --from-survivor` creates a cluster from it. " +
	"To discard the data instead, run `quorate node remove` for this node, then `quorate node add` with a new ID and an empty directory"

// preserveOnFork writes a divergence report if err is a forkError, which prevents further changes to the
// directory.
func (s *shard) preserveOnFork(err error) error {
	if err == nil { // hot path; the code below allocates
		return nil
	}
	var fork *forkError
	if !errors.As(err, &fork) {
		return err
	}
	e := s.evidence(s.digests, fork.index)
	e.What = fmt.Sprintf("shard %d: %v", s.id, fork)
	return errors.Join(fmt.Errorf("%w; %s", err, e.Hint), writeEvidence(s.env.fs, s.env.cfg, e))
}

// forked stops the store because a snapshot would overwrite data that only this replica has.
func (s *shard) forked(err error) {
	s.mail.call(func() { s.env.fatal(fmt.Errorf("shard %d: %w", s.id, s.preserveOnFork(err))) })
}

// lineage verifies that a snapshot's journal extends the local journal that it will replace.
type lineage struct {
	mine, seen journalBase
}

// lineage returns a verifier for a journal stream that starts at from. The local journal holds only
// committed records.
func (s *shard) lineage(from journalBase) lineage {
	size, sum := s.journal.end()
	if size <= from.bytes {
		return lineage{}
	}
	return lineage{journalBase{size, sum}, from}
}

// follow consumes the next bytes of the stream.
func (l *lineage) follow(p []byte) {
	if rest := l.mine.bytes - l.seen.bytes; rest > 0 {
		p = p[:min(rest, int64(len(p)))]
		l.seen = journalBase{l.seen.bytes + int64(len(p)), crc32.Update(l.seen.sum, castagnoli, p)}
	}
}

// differs reports whether the stream has reached the local journal's length with other content.
func (l *lineage) differs() bool { return l.seen.bytes == l.mine.bytes && l.seen.sum != l.mine.sum }
