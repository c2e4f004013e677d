package raftstore

import (
	"bytes"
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
	return sh.tail(func(e *pb.Entry) error {
		if e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 {
			return nil
		}
		h, commands, err := unpackEntry(bytes.Clone(e.GetData()), nil)
		if err != nil {
			return fmt.Errorf("raftstore: replay: entry %d: %w", e.GetIndex(), err)
		}
		apply(Entry{Index: e.GetIndex(), Term: e.GetTerm(), TimeMillis: h.timeMillis, Commands: commands})
		return nil
	})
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
