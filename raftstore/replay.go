package raftstore

import (
	"bytes"
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Replay reads a source shard without writing anything. It passes the checkpoint to
// restore, with the rows in key order, and each later log entry to apply. It consumes
// Stream and holds all rows in memory, so it suits small shards only.
func (sh SeedShard) Replay(restore func(rows []KV, meta []byte) error, apply func(Entry)) error {
	var sink rowSink
	if sh.Stream != nil {
		if err := readSnapshot(sh.Stream, &sink); err != nil {
			return fmt.Errorf("raftstore: replay: %w", err)
		}
	}
	if err := restore(sink.rows, sink.h.checkpoint.machine); err != nil || sh.tail == nil {
		return err
	}
	return sh.tail(func(e *pb.Entry) error { return replayEntry(e, apply) })
}

// Replay is like [SeedShard.Replay], but reads the rows from the directory on demand.
func (s *Survivor) Replay(shard uint32, restore func(rows Reader, meta []byte) error, apply func(Entry)) error {
	l, err := s.log(shard)
	if err != nil {
		return fmt.Errorf("raftstore: replay: %w", err)
	}
	if err := restore(s.d.state.reader(shard), l.checkpoint.machine); err != nil {
		return err
	}
	var bad error
	err = l.scan(l.checkpoint.index+1, l.last+1, func(e *pb.Entry) bool {
		bad = replayEntry(e, apply)
		return bad == nil
	})
	return errors.Join(err, bad)
}

func replayEntry(e *pb.Entry, apply func(Entry)) error {
	if e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 {
		return nil
	}
	h, commands, err := unpackEntry(bytes.Clone(e.GetData()), nil)
	if err != nil {
		return fmt.Errorf("raftstore: replay: entry %d: %w", e.GetIndex(), err)
	}
	apply(Entry{Index: e.GetIndex(), Term: e.GetTerm(), TimeMillis: h.timeMillis, Commands: commands})
	return nil
}

// rowSink keeps a snapshot's rows and discards its journal.
type rowSink struct {
	discardSink
	rows []KV
}

func (s *rowSink) begin(h snapshotHeader) error {
	h.checkpoint.machine = bytes.Clone(h.checkpoint.machine)
	return s.discardSink.begin(h)
}

func (s *rowSink) put(key, value []byte) error {
	s.rows = append(s.rows, KV{Key: bytes.Clone(key), Value: bytes.Clone(value)})
	return nil
}
