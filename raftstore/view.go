package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// snapshotView is a shard's state checkpoint with its journal. Later checkpoints and snapshots do not change it.
type snapshotView struct {
	state    stateView
	journal  *journal
	segments []*segment
	size     int64 // of the journal
	unpin    func()
	damaged  func(error) // reports damage to the journal
}

// openView opens the latest checkpoint. The journal may grow or be replaced concurrently, but its prefix is identical
// on all replicas.
func (s *shard) openView() (*snapshotView, error) {
	unpin := s.journal.pin() // before the state is opened
	state, err := s.env.state.view(s.id)
	if err != nil {
		unpin()
		return nil, err
	}
	v := &snapshotView{state: state, journal: s.journal, unpin: unpin, damaged: s.journalDamaged}
	v.segments, v.size, err = s.journal.acquire()
	if err != nil {
		v.close()
		return nil, err
	}
	return v, nil
}

func (s *shard) journalDamaged(err error) {
	if report := s.env.cfg.OnJournalDamage; report != nil {
		report(s.id, err)
	}
}

func (v *snapshotView) close() {
	_ = v.journal.release(v.segments) // they were only read
	v.state.close()
	v.unpin()
}

// write streams the state, and the journal from base onward.
func (v *snapshotView) write(w io.Writer, term uint64, base journalBase) error {
	return v.state.stream(term, base, w, func(sw *snapshotWriter, from, to journalBase) error {
		if v.size < to.bytes {
			return fmt.Errorf("journal has %d bytes, the checkpoint needs %d: %w", v.size, to.bytes, ErrCorrupt)
		}
		sum := from.sum
		err := eachSegmentPiece(v.segments, from.bytes, to.bytes, func(p []byte) error {
			sum = crc32.Update(sum, castagnoli, p)
			return sw.journal(p)
		})
		if IsMediaError(err) {
			v.damaged(err)
		} else if err == nil && sum != to.sum {
			v.damaged(fmt.Errorf("raftstore: the journal does not match its checkpoint's checksum: %w", ErrCorrupt))
		}
		return err
	})
}

// writeSnapshot streams the latest checkpoint.
func (s *shard) writeSnapshot(w io.Writer, term uint64, base journalBase) error {
	v, err := s.openView()
	if err != nil {
		return err
	}
	defer v.close()
	return v.write(w, term, base)
}

// iteratorView is a stateView. An iterator pins the checkpoint key and the state. A Pebble snapshot would not, because
// an excise removes keys from it. The view holds db.life for reading.
type iteratorView struct {
	db    *stateDB
	shard uint32
	mu    sync.Mutex // guards root, which each stream clones
	root  *pebble.Iterator
}

func (d *stateDB) view(shard uint32) (stateView, error) {
	d.life.RLock()
	if d.life.closed {
		d.life.RUnlock()
		return nil, ErrStopped
	}
	it, err := d.db.NewIter(&pebble.IterOptions{LowerBound: shardPrefix(shard), UpperBound: stateKey(shard, nil)})
	if err != nil {
		d.life.RUnlock()
		return nil, err
	}
	return &iteratorView{db: d, shard: shard, root: it}, nil
}

func (v *iteratorView) close() {
	_ = v.root.Close() // it has read nothing
	v.db.life.RUnlock()
}

func (v *iteratorView) stream(term uint64, base journalBase, w io.Writer, journal func(sw *snapshotWriter, from, to journalBase) error) error {
	d, shard := v.db, v.shard
	v.mu.Lock()
	it, err := v.root.Clone(pebble.CloneOptions{})
	v.mu.Unlock()
	if err != nil {
		return err
	}
	defer it.Close()
	if !it.First() || string(it.Key()) != string(checkpointKey(shard)) {
		return errors.Join(it.Error(), fmt.Errorf("no checkpoint: %w", ErrCorrupt))
	}
	c, err := decodeCheckpoint(it.Value())
	if err != nil {
		return err
	}
	c.whole = false // describes only the local file layout
	if base.bytes > c.journalBytes || base.bytes < c.floor.bytes {
		base = journalBase{} // the peer is ahead of this checkpoint, or needs trimmed data
	}
	sw, err := newSnapshotWriter(w)
	if err != nil {
		return err
	}
	if err := sw.header(snapshotHeader{shard: shard, term: term, base: base, checkpoint: c}); err != nil {
		return err
	}
	if err := d.streamRows(it, shard, sw.put); err != nil {
		return err
	}
	if err := journal(sw, cmp.Or(base, c.floor.journalBase), journalBase{c.journalBytes, c.journalSum}); err != nil {
		return err
	}
	return sw.end()
}
