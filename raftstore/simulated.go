package raftstore

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
)

// simulatedDisk is a Config.FS of the project's simulations. On any other disk, the store checks no promise.
type simulatedDisk interface {
	// Threshold returns the value that replaces a constant, or 0.
	Threshold(name string) int
	// CheckSynced may call verify with a copy of the disk that has only the synced data, and must do so if rare is set.
	// The replica waits, so the copy shows the disk at the time of the promise.
	CheckSynced(rule string, rare bool, verify func(synced vfs.FS) error)
}

// Threshold returns the value that a simulation gives a constant of the store or of the machine, or 0.
func (r stateReader) Threshold(name string) int {
	if disk, simulated := r.d.fs.(simulatedDisk); simulated {
		return disk.Threshold(name)
	}
	return 0
}

// promiseChecker checks each vote and acknowledgement of a replica against the disk, before raft or a peer counts it.
// It recovers the shard from the synced data, and uses none of the store's records of what it has synced.
type promiseChecker struct {
	disk  simulatedDisk
	shard *shard

	vote  [2]uint64 // the term and the candidate of the last vote
	acked logEnd    // the leader's term and the index of the last acknowledgement
}

const snapshotRule = "snapshot"

// checkPromises attaches a promiseChecker to a new replica.
func (s *shard) checkPromises(disk simulatedDisk) {
	c := &promiseChecker{disk: disk, shard: s}
	s.replica.onOwnResponse = c.observe
	s.replica.cfg.Send = func(m *pb.Message) {
		c.observe(m)
		s.send(m)
	}
	s.replica.onApplied = func(index uint64) {
		c.applied(index)
		s.publishIndexes(index)
	}
}

// applied checks that no state checkpoint claims an entry that is applied only now. A restart would skip that entry.
func (c *promiseChecker) applied(index uint64) {
	claimed := max(c.shard.frozen.index, c.shard.log.checkpoint.index)
	if index > claimed {
		return
	}
	c.disk.CheckSynced("checkpoint", true, func(vfs.FS) error {
		return fmt.Errorf("the state checkpoint of shard %d at index %d lacks entry %d", c.shard.id, claimed, index)
	})
}

func (c *promiseChecker) observe(m *pb.Message) {
	if m.GetReject() {
		return
	}
	switch m.GetType() {
	case pb.MsgVote:
		c.voted(m.GetTerm(), m.GetFrom())
	case pb.MsgVoteResp:
		c.voted(m.GetTerm(), m.GetTo())
	case pb.MsgAppResp:
		c.acknowledged(m)
	}
}

func (c *promiseChecker) voted(term, candidate uint64) {
	if c.vote == [2]uint64{term, candidate} {
		return
	}
	c.vote = [2]uint64{term, candidate}
	c.check("vote", true, fmt.Sprintf("its vote for %x in term %d", candidate, term), func(synced *shardLog) bool {
		return synced.hard.GetTerm() > term || synced.hardDurable == c.vote
	})
}

func (c *promiseChecker) acknowledged(m *pb.Message) {
	l, before := c.shard.log, c.acked
	term, index := m.GetTerm(), m.GetIndex()
	replaced := l.replacedFrom != 0 && index >= l.replacedFrom
	if term == before.term && index <= before.index && !replaced {
		return
	}
	c.acked = logEnd{term, index}
	newTerm := term != before.term
	rule := "entries"
	switch {
	case m.GetTo() == m.GetFrom():
		rule = "own-entries"
	case replaced && l.replacedFrom <= l.truncated:
		rule = snapshotRule
	case replaced:
		rule = "replaced-entries"
	}
	if replaced && term == l.hard.GetTerm() {
		l.replacedFrom = 0
	}
	c.check(rule, newTerm || replaced, fmt.Sprintf("the entries up to %d in term %d", index, term), func(synced *shardLog) bool {
		if synced.hard.GetTerm() != term {
			return synced.hard.GetTerm() > term // a later leader may have replaced the entries
		}
		return synced.last >= index && c.hasEntry(synced, term, index)
	})
}

// hasEntry compares an acknowledged entry with its copy in memory, if there still is one. Reading the open log
// instead would sync it.
func (c *promiseChecker) hasEntry(synced *shardLog, term, index uint64) bool {
	l := c.shard.log
	cached := index >= l.cacheFirst() && index <= l.last && term == l.hard.GetTerm()
	if !cached || index <= synced.truncated {
		return true
	}
	want, equal := l.cache[index-l.cacheFirst()], false
	err := synced.scan(index, index+1, func(e *pb.Entry) bool {
		equal = e.GetTerm() == want.GetTerm() && string(e.GetData()) == string(want.GetData())
		return false
	})
	return equal && err == nil
}

func (c *promiseChecker) check(rule string, rare bool, promise string, kept func(synced *shardLog) bool) {
	c.disk.CheckSynced(rule, rare, func(synced vfs.FS) error {
		cfg := c.shard.env.cfg
		survivor := newSurvivor(Config{Dir: cfg.Dir, RaftID: cfg.RaftID, FS: synced})
		l, err := survivor.recoverLog(c.shard.id)
		if err == nil && !kept(l) {
			err = fmt.Errorf("the log has term %d and vote %x, and ends at %d", l.hard.GetTerm(), l.hard.GetVote(), l.last)
		}
		if err == nil && (!rare || rule == snapshotRule) { // an election does not change the state, which is slow to open
			err = containPanic(func() error { return survivor.checkState(c.shard.id) })
		}
		if err = errors.Join(err, survivor.Close()); err != nil {
			return fmt.Errorf("shard %d has promised %s, but in the synced data: %w", c.shard.id, promise, err)
		}
		return nil
	})
}

func (s *Survivor) recoverLog(shard uint32) (*shardLog, error) {
	if err := s.openLog(); err != nil {
		return nil, err
	}
	return openShardLog(s.d.logDB, shard, s.d.marks)
}

// checkState checks the state checkpoint and the journal, which stand for a log's truncated entries.
func (s *Survivor) checkState(shard uint32) error {
	if err := s.openState(); err != nil {
		return err
	}
	if len(s.d.missing) > 0 {
		return fmt.Errorf("the state lacks the tables %v", s.d.missing)
	}
	l, err := s.log(shard)
	if err != nil {
		return err
	}
	segments, _, err := openSegments(s.d.fs, s.d.path("journal"), shard, l.checkpoint.extent())
	if err != nil {
		return err
	}
	sum, err := sumJournal(segments, l.checkpoint.journalBytes)
	if err == nil && sum != l.checkpoint.journalSum {
		err = fmt.Errorf("the journal has the checksum %x, but the state checkpoint needs %x", sum, l.checkpoint.journalSum)
	}
	return errors.Join(err, closeSegments(segments))
}
