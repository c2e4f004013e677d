package raftstore

import (
	"context"
	"fmt"
	"io"
)

// Backup writes an online snapshot of one shard to w. It includes every write acknowledged before
// the call. This replica must be the leader; otherwise Backup returns a NotLeaderError. Memory use
// is constant, and the state checkpoint stays on disk until the stream ends. A write error aborts
// the backup.
func (s *Store) Backup(ctx context.Context, shard uint32, w io.Writer) error {
	index, err := s.ReadIndex(ctx, shard)
	if err != nil {
		return err
	}
	if err := s.CheckpointAt(ctx, shard, index); err != nil {
		return err
	}
	sh := s.shard(shard)
	limited := s.env.limit.writer(ctx, contextWriter{w, ctx, s.env.ctx})
	if err := sh.writeSnapshot(limited, sh.status.Load().Term, journalBase{}); err != nil {
		return fmt.Errorf("raftstore: shard %d: backup: %w", shard, err)
	}
	return nil
}

// CheckpointAt waits for a durable state checkpoint at or above index, triggering one if needed.
func (s *Store) CheckpointAt(ctx context.Context, shard uint32, index uint64) error {
	sh, err := s.running(shard)
	if err != nil {
		return err
	}
	_, err = callOnShard(ctx, sh, func(answer func(struct{}, error)) {
		sh.demands = append(sh.demands, checkpointRequest{index, answer})
		sh.completeCheckpointRequests()
	})
	return err
}

// checkpointRequest is a pending request for a state checkpoint.
type checkpointRequest struct {
	index  uint64
	answer func(struct{}, error)
}

// completeCheckpointRequests completes the requests that the current checkpoint satisfies. maybeCheckpoint starts
// a new one while any remain.
func (s *shard) completeCheckpointRequests() {
	left := s.demands[:0]
	for _, d := range s.demands {
		if d.index <= s.log.checkpoint.index {
			d.answer(struct{}{}, nil)
		} else {
			left = append(left, d)
		}
	}
	clear(s.demands[len(left):])
	s.demands = left
}

// contextWriter is a writer that fails once either context is done.
type contextWriter struct {
	w         io.Writer
	call, own context.Context
}

func (i contextWriter) Write(p []byte) (int, error) {
	if i.own.Err() != nil {
		return 0, ErrStopped
	}
	if err := i.call.Err(); err != nil {
		return 0, err
	}
	return i.w.Write(p)
}
