package raftstore

import "github.com/quorate/quorate/raftstore/internal/wal"

// logSink batches the appends of several shards into one write and fsync. It is not safe for
// concurrent use.
type logSink struct {
	db      *wal.Log
	batch   wal.Batch
	durable []durable
	free    [][]durable
}

// durable is a callback to run once a shard's append is durable.
type durable struct {
	log  *shardLog
	then func()
}

// logWrite is an in-flight log write.
type logWrite struct {
	db      *wal.Log
	upTo    int64 // 0 if it only waits for earlier writes
	durable []durable
}

// commit appends the batch to the log. ok is false if there is nothing to wait for.
func (k *logSink) commit() (w logWrite, ok bool, err error) {
	if k.batch.Empty() && len(k.durable) == 0 {
		return w, false, nil
	}
	w = logWrite{db: k.db, durable: k.durable}
	if w.upTo, err = k.db.Append(&k.batch); err != nil {
		return w, false, err
	}
	k.durable = nil
	if n := len(k.free); n > 0 {
		k.durable, k.free = k.free[n-1], k.free[:n-1]
	}
	return w, true, nil
}

func (k *logSink) recycle(w *logWrite) {
	clear(w.durable)
	k.free = append(k.free, w.durable[:0])
	*w = logWrite{}
}

// wait returns when the write is durable.
func (w *logWrite) wait() error { return w.db.Wait(w.upTo) }
