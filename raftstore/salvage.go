package raftstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// acceptFile is the file that an operator creates to accept the loss of a log tail that cannot be
// recovered. It applies to one start only.
const acceptFile = "accept-lost-entries"

// LostTailError is the error of Open if a shard's only log has lost its tail. Its text adds the remedy to Damage.
type LostTailError struct {
	Damage error
	shard  uint32
}

func (e *LostTailError) Error() string {
	return fmt.Sprintf("%v; no other node has shard %d: restore a backup, or create the file %s in the data directory "+
		"and restart to accept the loss of the latest acknowledged writes", e.Damage, e.shard, acceptFile)
}

func (e *LostTailError) Unwrap() error { return e.Damage }

// accepted removes acceptFile after it has been applied.
func (d *disk) accepted() error {
	if !d.accept {
		return nil
	}
	return errors.Join(d.fs.Remove(d.path(acceptFile)), syncDir(d.fs, d.cfg.Dir))
}

// Salvaged returns the damage that made Open drop the tail of the log, or nil.
func (s *Store) Salvaged() error { return s.salvaged }

// lostTail returns an error if the log or the high-water marks show that durable data was lost.
func (d *disk) lostTail() error {
	if err := d.logDB.Lost(); err != nil {
		return err
	}
	for _, id := range d.marks.shards() {
		h, err := d.logHead(id)
		if err == nil {
			err = d.marks.check(id, mark{h.hard[0], h.hard[1], h.last})
		}
		if err != nil {
			return fmt.Errorf("shard %d: %w", id, err)
		}
	}
	return nil
}

// logHead is a shard's log metadata, without the entries.
type logHead struct {
	hard      [3]uint64 // term, vote, commit
	truncated [2]uint64 // index, term
	first     uint64
	last      uint64
}

func (d *disk) logHead(id uint32) (h logHead, err error) {
	hs, found, err := readU64s(d.logDB, logKey(id, 'h'), 3)
	tr, foundTr, errTr := readU64s(d.logDB, logKey(id, 't'), 2)
	if err = errors.Join(err, errTr); err != nil || !found || !foundTr || !slices.Contains(d.present, id) {
		return h, errors.Join(err, fmt.Errorf("the shard is missing from the log: %w", ErrCorrupt))
	}
	h = logHead{hard: [3]uint64(hs), truncated: [2]uint64(tr)}
	if h.first, h.last = d.logDB.Bounds(id); h.last < h.first {
		h.first, h.last = tr[0]+1, tr[0]
	}
	return h, nil
}

// salvage recovers a log that lost its tail, provided that other nodes may have the data. It puts
// all local replicas in recovery mode. The marks are raised first, so that the loss is still
// detected if the process crashes before the log is updated.
func (d *disk) salvage() error {
	if !d.known {
		return d.logDB.Discard()
	}
	if _, err := d.fs.Stat(d.path(acceptFile)); err == nil {
		d.accept = true
	}
	why := d.lostTail()
	if why == nil {
		return nil
	}
	if slices.ContainsFunc(d.marks.shards(), func(id uint32) bool { return !slices.Contains(d.present, id) }) {
		return why // the shard list was lost too
	}
	d.salvaged = why
	var b wal.Batch
	for _, id := range d.present {
		if err := d.salvageShard(&b, id, why); err != nil {
			return err
		}
	}
	d.cfg.Logger.Error("raftstore: the log lost its tail; this node will not vote until it confirms that other nodes have the acknowledged entries",
		"layer", "L5", "error", why, "accepted", d.accept)
	return errors.Join(d.marks.flush(), d.logDB.Apply(&b), d.logDB.Discard())
}

// conflictsWithCheckpoint reports whether the log's entry at the checkpoint index has a different term. That happens
// when the write that replaced the entry was lost.
func (d *disk) conflictsWithCheckpoint(id uint32, h *logHead, c *checkpoint) bool {
	if c.index < h.first || c.index > h.last {
		return false
	}
	same := false
	err := d.logDB.Scan(id, c.index, c.index+1, func(index uint64, b []byte) bool {
		e, err := decodeEntry(index, b)
		same = err == nil && e.GetTerm() == c.term
		return false
	})
	return err != nil || !same
}

// salvageShard puts a replica in recovery mode. If its log does not reach the state checkpoint or
// conflicts with it, the log restarts at the checkpoint.
func (d *disk) salvageShard(b *wal.Batch, id uint32, why error) error {
	h, err := d.logHead(id)
	c, found, errState := d.state.checkpoint(id)
	if err = errors.Join(err, errState); err != nil || !found {
		return fmt.Errorf("%w; shard %d: %w", why, id, errors.Join(err, ErrCorrupt))
	}
	if len(c.conf.GetVoters()) < 2 && !d.accept {
		return &LostTailError{Damage: why, shard: id}
	}
	switch {
	case d.conflictsWithCheckpoint(id, &h, &c) || h.last < c.index || h.first > c.index+1:
		b.Cut(id, 0)
		h.last = c.index
		h.truncated = [2]uint64{c.index, c.term}
	case h.first != h.truncated[0]+1: // entries were truncated, but the truncation record was lost
		b.Trim(id, c.index)
		h.truncated = [2]uint64{c.index, c.term}
	}
	term := max(h.hard[0], d.marks.term(id), c.term) + termRaise
	b.Set(logKey(id, 'h'), u64s(term, 0, max(c.index, min(h.hard[2], h.last))))
	b.Set(logKey(id, 't'), u64s(h.truncated[:]...))
	b.Set(logKey(id, 'q'), u64s(term))
	return d.marks.raise(id, mark{term, 0, h.last})
}
