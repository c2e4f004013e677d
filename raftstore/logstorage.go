package raftstore

import (
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

var _ Log = (*shardLog)(nil)

// InitialState implements raft.Storage. It returns the checkpoint's configuration; later changes
// are replayed from the log.
func (l *shardLog) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return &pb.HardState{
		Term: new(l.hard.GetTerm()), Vote: new(l.hard.GetVote()), Commit: new(l.hard.GetCommit()),
	}, l.checkpoint.conf, nil
}

// Entries implements raft.Storage.
func (l *shardLog) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	if lo <= l.truncated {
		return nil, raft.ErrCompacted
	}
	if hi > l.last+1 {
		return nil, raft.ErrUnavailable
	}
	var out []*pb.Entry
	size := uint64(0)
	take := func(e *pb.Entry) bool {
		size += uint64(len(e.GetData()) + entryOverhead/2)
		if len(out) > 0 && size > maxSize {
			return false
		}
		out = append(out, e)
		return true
	}
	if first := l.cacheFirst(); lo >= first {
		out = make([]*pb.Entry, 0, min(hi-lo, 64))
		for _, e := range l.cache[lo-first : hi-first] {
			if !take(e) {
				break
			}
		}
		return out, nil
	}
	if err := l.scan(lo, hi, take); err != nil {
		return nil, err
	}
	if len(out) == 0 || out[0].GetIndex() != lo {
		return nil, fmt.Errorf("log entry %d is missing: %w", lo, ErrCorrupt)
	}
	return out, nil
}

// Term implements raft.Storage.
func (l *shardLog) Term(index uint64) (uint64, error) {
	switch first := l.cacheFirst(); {
	case index == l.truncated:
		return l.truncatedTerm, nil
	case index < l.truncated:
		return 0, raft.ErrCompacted
	case index > l.last:
		return 0, raft.ErrUnavailable
	case index >= first:
		return l.cache[index-first].GetTerm(), nil
	}
	term := uint64(0)
	err := l.scan(index, index+1, func(e *pb.Entry) bool {
		term = e.GetTerm()
		return true
	})
	if err == nil && term == 0 {
		err = fmt.Errorf("log entry %d is missing: %w", index, ErrCorrupt)
	}
	return term, err
}

// LastIndex implements raft.Storage.
func (l *shardLog) LastIndex() (uint64, error) { return l.last, nil }

// FirstIndex implements raft.Storage.
func (l *shardLog) FirstIndex() (uint64, error) { return l.truncated + 1, nil }

// Snapshot implements raft.Storage. It returns only the metadata of the latest state checkpoint.
// The data is streamed outside raft.
func (l *shardLog) Snapshot() (*pb.Snapshot, error) {
	return &pb.Snapshot{Metadata: l.checkpoint.snapshotMetadata()}, nil
}
