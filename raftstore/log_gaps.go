package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// Most of the log repeats what the checkpoints and journals already hold, so damage to it need not cost anything.
//
//   - A shard with entries in a closed log file writes a checkpoint, however little it has changed.
//   - Open ignores a gap (internal/wal/gaps.go) if the hard states were written again after it, and every shard
//     provably has all entries after its checkpoint. No vote and no acknowledged entry is then lost. A follower that
//     needs earlier entries gets a snapshot.
//   - A running store that finds damage writes checkpoints and replaces the files.
//   - A survivor offers each readable fragment of a shard's log, so a gap affects only the shards that need it.
//     Such a shard ends at the gap. Applying its later entries would invent outcomes and audit records.
//
// A gap may hide that a new leader replaced earlier entries. An entry from before a gap is therefore trusted only if
// the next entry has the same term, or if no other node can have led since.

// needsClosedFile reports whether a quiet shard should write a checkpoint to become independent of an old log file.
// It allows one per interval, because a busy store closes several files a second.
func (s *shard) needsClosedFile() bool {
	cfg := s.env.cfg
	rested := s.cpSeq == 0 || time.Duration(s.replica.ticks-s.frozenTick)*cfg.TickInterval >= cfg.CheckpointInterval
	return rested && s.checkpointCanWait() && s.log.db.InClosedFile(s.id, s.log.checkpoint.index+1)
}

func (d *disk) openLog(skipGaps bool) (err error) {
	d.logDB, err = wal.Open(wal.Config{FS: d.fs, Dir: d.path("log"), SegmentBytes: d.cfg.LogSegmentBytes, Salvage: true, SkipGaps: skipGaps})
	return err
}

// logGap returns the damage before the log's tail, or nil. That includes the loss of the oldest files.
func (d *disk) logGap() error {
	if err := d.logDB.Gap(); err != nil {
		return err
	}
	present, _, _ := d.readPresent() // identify reports the error
	for _, id := range present {
		truncated := d.bareLog(id).truncated
		first, last := d.logDB.Bounds(id)
		if end, _ := d.logDB.End(id); end > truncated && (first > truncated+1 || last < end) {
			return fmt.Errorf("the log lacks entries of shard %d after %d: %w", id, truncated, ErrCorrupt)
		}
	}
	return nil
}

// closeGaps deletes damaged log files that nothing needs. If the damage matters, it changes nothing and reopens the
// log without skipping, which fails or leaves a lost tail to salvage.
func (d *disk) closeGaps() error {
	gap := d.logGap()
	if gap == nil {
		return nil
	}
	var b wal.Batch
	if !d.truncateToCheckpoints(&b) {
		return errors.Join(d.logDB.Close(), d.openLog(false))
	}
	if err := d.logDB.Apply(&b); err != nil {
		return err
	}
	return d.purgeDamage(gap)
}

// truncateToCheckpoints adds the truncation of every shard to b, and reports whether the rest of the log is complete.
func (d *disk) truncateToCheckpoints(b *wal.Batch) bool {
	_, identified := d.logDB.Get(identityKey)
	current := identified && d.logDB.Settled() && d.logDB.Lost() == nil
	if !current || d.identify() != nil {
		return false
	}
	for _, id := range d.present {
		c, found, err := d.state.checkpoint(id)
		if err != nil || !found {
			return false
		}
		if _, whole := d.logFragments(id, c); !whole {
			return false
		}
		b.Trim(id, c.index)
		b.Set(logKey(id, 't'), u64s(c.index, c.term))
	}
	return true
}

// bareLog returns a log without entries that has whatever is readable of a shard's hard state and truncation record.
func (d *disk) bareLog(id uint32) *shardLog {
	l := &shardLog{db: d.logDB, shard: id}
	if v, found, _ := readU64s(d.logDB, logKey(id, 'h'), 3); found {
		l.setHard(v[0], v[1], v[2])
	}
	if v, found, _ := readU64s(d.logDB, logKey(id, 't'), 2); found {
		l.truncated, l.truncatedTerm = v[0], v[1]
	}
	return l
}

// storedTerm returns the term of an entry on disk, or 0 if it is unreadable.
func (l *shardLog) storedTerm(index uint64) (term uint64) {
	_ = l.scan(index, index+1, func(e *pb.Entry) bool {
		term = e.GetTerm()
		return false
	})
	return term
}

// logFragments splits a shard's damaged log into consistent read-only logs. whole reports that they and the store's
// checkpoint c hold every entry that the replica had.
func (d *disk) logFragments(id uint32, c checkpoint) (fragments []*shardLog, whole bool) {
	alone := slices.Equal(c.conf.GetVoters(), []uint64{d.cfg.RaftID}) && len(c.conf.GetLearners()) == 0
	bare := d.bareLog(id)
	var l *shardLog
	trusted := false // l's last entry was not replaced
	for _, span := range d.logDB.Spans(id) {
		term := bare.storedTerm(span.First)
		adjacent := l != nil && l.last+1 == span.First
		if !adjacent || !alone && bare.storedTerm(l.last) != term {
			l = d.bareLog(id)
			if span.First == c.index+1 && term >= c.term {
				l.truncated, l.truncatedTerm = c.index, c.term
			} else if span.First != l.truncated+1 || term < l.truncatedTerm {
				l.truncated, l.truncatedTerm = span.First, term
			}
			fragments = append(fragments, l)
		}
		l.last = span.Last
		trusted = alone || span.LaterGaps == 0 || d.logDB.Settled() && bare.storedTerm(l.last) == bare.hard.GetTerm()
	}
	end, known := d.logDB.End(id)
	end = max(end, bare.truncated)
	if !known || d.marks == nil || d.logDB.Lost() != nil {
		return fragments, false
	}
	continued := trusted && l.truncated <= c.index && l.last == end
	complete := end == c.index || end > c.index && continued
	return fragments, complete && d.marks.check(id, mark{bare.hard.GetTerm(), bare.hard.GetVote(), end}) == nil
}

// addFragments is addLog for a log with gaps.
func (p *shardParts) addFragments(s *Survivor, shard uint32) {
	own := checkpoint{index: bootIndex, term: bootTerm}
	if s.d.state != nil {
		_ = containPanic(func() error { // addState has reported the error
			c, found, err := s.d.state.checkpoint(shard)
			if found && err == nil {
				own = c
			}
			return err
		})
	}
	fragments, whole := s.d.logFragments(shard, own)
	empty := s.d.bareLog(shard) // supplies the term even if no entry is readable
	empty.last = empty.truncated
	for _, fragment := range append(fragments, empty) {
		l := &survivorLog{store: s, shardLog: fragment}
		l.end = logEnd{l.termAt(l.last), l.last}
		p.logs = append(p.logs, l)
	}
	p.wholeLog = p.wholeLog || whole
}

// verifyLog reads the log, and replaces its files if they are damaged.
func (s *Store) verifyLog(pace func(bytes int) error) error {
	damage := s.logDB.Verify(pace)
	corrupt := errors.Is(asDamage(damage), ErrCorrupt) && pace(0) == nil
	if corrupt && s.rewriteLog(damage) == nil {
		return nil
	}
	return damage
}

// decayLoop replaces the log's files when the log cannot move an old entry.
func (s *Store) decayLoop() {
	for {
		select {
		case <-s.env.ctx.Done():
			return
		case damage := <-s.logDB.Decayed():
			if err := s.rewriteLog(damage); err != nil && s.env.ctx.Err() == nil && !errors.Is(err, ErrStopped) {
				s.env.fatal(err)
			}
		}
	}
}

// rewriteLog replaces all log files of a running store, which has the hard states and the effects of the applied
// entries in memory.
func (s *Store) rewriteLog(damage error) error {
	ctx := s.env.ctx
	for _, sh := range s.all() {
		err := s.CheckpointAt(ctx, sh.id, sh.applied.Load())
		if err == nil {
			_, err = callOnShard(ctx, sh, func(answer func(struct{}, error)) {
				answer(struct{}{}, sh.log.truncate(sh.log.checkpoint.index))
			})
		}
		if err != nil && s.shard(sh.id) == sh { // otherwise the replica was dropped
			return err
		}
	}
	return s.purgeDamage(damage)
}

// purgeDamage deletes the log's files once the shards are truncated to their checkpoints.
func (d *disk) purgeDamage(damage error) error {
	err := d.logDB.Purge()
	if err == nil && d.cfg.OnRepaired != nil {
		d.cfg.OnRepaired("no data was lost with " + damage.Error())
	}
	return err
}
