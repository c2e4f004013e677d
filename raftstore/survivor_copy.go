package raftstore

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// ShardCopy is a shard as recovered from survivors: one checkpoint and the log after it.
type ShardCopy struct {
	Dir          string // the store that supplies the last entry
	Commit, Last uint64 // as in SurvivorShard
	Term         uint64 // the highest that any survivor knows
	LastLed      bool

	Damage       []error  // found in any survivor; harmless unless one of the next fields is set
	LostEntries  bool     // damage may have destroyed entries after Last
	LostRows     bool     // damage has destroyed rows of the checkpoint; see Patch
	LostJournal  bool     // damage has destroyed a part of the journal, so the copy has none before its checkpoint; see SetFloorNote
	Tables       []string // the tables that held those rows
	OnlyPayloads bool     // those tables hold only rows of DescendingKind
	Unreadable   [][]byte // the keys of those rows that other tables mention

	shard uint32
	state survivorState
	log   *survivorLog      // nil if no log continues the checkpoint
	keys  []string          // with LostRows, the sorted keys of the remaining rows
	patch map[string][]byte // replaces rows; nil deletes
}

func (c *ShardCopy) end() logEnd {
	if c.log != nil {
		return c.log.end
	}
	return logEnd{c.state.term, c.state.index}
}

// verify reads the checkpoint and the journal.
func (c *ShardCopy) verify(ctx context.Context) error {
	return c.ReadJournal(ctx, JournalSight{Record: func([]byte) error { return nil }})
}

// ReadJournal passes the journal up to the checkpoint to sight.
func (c *ShardCopy) ReadJournal(ctx context.Context, sight JournalSight) error {
	if c.state.store == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := CheckStream(bufio.NewReader(c.Seed(ctx, nil).Stream), sight)
	return err
}

// skipDamage reduces the checkpoint to its readable rows, and verifies the result.
func (c *ShardCopy) skipDamage(ctx context.Context) error {
	d := c.state.store.d
	keys, tables, err := d.state.readableKeys(d.path("state"), c.shard)
	if err != nil {
		return err
	}
	c.Tables, c.keys = tables, []string{}
	c.OnlyPayloads = len(tables) > 0 && !slices.ContainsFunc(d.state.tables(), func(t tableInfo) bool {
		return !t.payloads && slices.Contains(tables, d.fs.PathJoin(d.path("state"), t.name))
	})
	for _, key := range keys {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if value, err := c.row(key); err != nil {
			c.Unreadable = append(c.Unreadable, []byte(key))
		} else if value != nil {
			c.keys = append(c.keys, key)
		}
	}
	c.LostRows = len(c.Tables)+len(c.Unreadable) > 0 // otherwise only a neighboring shard's block is damaged
	return c.verify(ctx)
}

// skipJournal trims the whole journal of a copy that skipDamage could not make readable.
func (c *ShardCopy) skipJournal(ctx context.Context) error {
	c.LostJournal = true
	c.state.floor = journalFloor{journalBase: journalBase{c.state.journalBytes, c.state.journalSum}}
	return c.verify(ctx)
}

// SetFloorNote describes the missing records of a copy that has LostJournal, like the note of [Store.TrimJournal].
func (c *ShardCopy) SetFloorNote(note []byte) { c.state.floor.note = note }

// row returns a row's value, or nil if there is none.
func (c *ShardCopy) row(key string) (value []byte, err error) {
	if value, ok := c.patch[key]; ok {
		return value, nil
	}
	err = containPanic(func() (err error) {
		value, _, err = c.state.store.d.state.reader(c.shard).Get([]byte(key))
		return err
	})
	return value, err
}

// Meta returns the state machine's metadata of the checkpoint.
func (c *ShardCopy) Meta() []byte { return c.state.machine }

// RemainingRows calls fn with each row of a copy that has LostRows, in key order.
func (c *ShardCopy) RemainingRows(fn func(key, value []byte) error) error {
	for _, key := range c.keys {
		value, err := c.row(key)
		if err == nil && value != nil {
			err = fn([]byte(key), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Patch lets the state machine make a copy that has LostRows consistent again. It replaces the metadata and the
// given rows, of which a later one overrides an earlier one. A nil value deletes its row.
func (c *ShardCopy) Patch(meta []byte, rows []KV) {
	c.state.machine = meta
	c.patch = map[string][]byte{}
	for _, row := range rows {
		c.patch[string(row.Key)] = row.Value
		c.keys = append(c.keys, string(row.Key))
	}
	slices.Sort(c.keys)
	c.keys = slices.Compact(c.keys)
}

// Seed returns the copy as the source for a new cluster. Cancelling ctx aborts the stream.
func (c *ShardCopy) Seed(ctx context.Context, commands func(SeedInfo) [][]byte) SeedShard {
	sh := SeedShard{Commands: commands, term: c.Term}
	if c.log != nil {
		sh.tail = c.eachEntry
	}
	if c.state.store == nil {
		return sh
	}
	pr, pw := io.Pipe()
	stop := context.AfterFunc(ctx, func() { pr.CloseWithError(ctx.Err()) })
	fixed := *c // the stream may outlive a failed verification
	go func() { // exits when the stream ends or ctx is done
		defer stop()
		pw.CloseWithError(readError(containPanic(func() error { return fixed.stream(pw) })))
	}()
	sh.Stream = pr
	return sh
}

func (c *ShardCopy) eachEntry(fn func(*pb.Entry) error) error {
	var bad error
	err := c.log.scan(c.state.index+1, c.log.last+1, func(e *pb.Entry) bool {
		bad = fn(e)
		return bad == nil
	})
	return errors.Join(err, bad)
}

// stream writes the checkpoint and the journal as a snapshot.
func (c *ShardCopy) stream(w io.Writer) error {
	d, state := c.state.store.d, c.state.checkpoint
	h := snapshotHeader{shard: c.shard, term: max(c.Term, state.term), checkpoint: state}
	h.checkpoint.whole = false // describes only the local file layout
	sw, err := newSnapshotWriter(w)
	if err != nil {
		return err
	}
	if err := sw.header(h); err != nil {
		return err
	}
	if err := c.eachRow(sw.put); err != nil {
		return err
	}
	if state.floor.bytes == state.journalBytes {
		return sw.end()
	}
	used, _, err := openSegments(d.fs, d.path("journal"), c.shard, extent{state.floor.journalBase, state.journalBytes, state.whole})
	if err != nil {
		return err
	}
	if err := errors.Join(eachSegmentPiece(used, state.floor.bytes, state.journalBytes, sw.journal), closeSegments(used)); err != nil {
		return err
	}
	return sw.end()
}

func (c *ShardCopy) eachRow(fn func(key, value []byte) error) error {
	if c.keys != nil {
		return c.RemainingRows(fn)
	}
	var bad error
	err := c.state.store.d.state.reader(c.shard).Scan(nil, nil, func(key, value []byte) bool {
		bad = fn(key, value)
		return bad == nil
	})
	return errors.Join(err, bad)
}
