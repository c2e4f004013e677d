package raftstore

import (
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// A restart may scan the rows of millions of tasks. Reading them costs about as much as indexing them, so a long scan
// reads ahead in a second goroutine. The caller sees the same rows, and then the same error, as without it.
const (
	scanAheadAfter = 1 << 15   // rows that a scan reads directly
	scanAheadBytes = 256 << 10 // a batch ends with the row that reaches this size
	scanBatches    = 4
)

var errScanAborted = errors.New("the scan was aborted by a fatal error")

// rowBatch holds copies of consecutive rows.
type rowBatch struct {
	data []byte
	ends []struct{ key, value int }
}

// fill copies the rows that follow the iterator's position. more is false if the scan has ended.
func (b *rowBatch) fill(it *pebble.Iterator, next func(*pebble.Iterator) bool) (more bool, _ error) {
	b.data = b.data[:0]
	b.ends = b.ends[:0]
	for len(b.data) < scanAheadBytes {
		if !next(it) {
			return false, it.Error()
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return false, err
		}
		b.data = append(append(b.data, it.Key()...), value...)
		b.ends = append(b.ends, struct{ key, value int }{len(b.data) - len(value), len(b.data)})
	}
	return true, nil
}

// scanAhead calls fn with the rows that follow the iterator's position, until fn returns false.
func scanAhead(it *pebble.Iterator, next func(*pebble.Iterator) bool, fn func(key, value []byte) bool) error {
	empty := make(chan *rowBatch, scanBatches)
	filled := make(chan *rowBatch, scanBatches)
	for range scanBatches {
		empty <- new(rowBatch)
	}
	result := errScanAborted // unless the reader returns; see pebbleLogger
	var reader sync.WaitGroup
	defer reader.Wait()
	defer close(empty)
	reader.Go(func() {
		defer close(filled)
		result = catchPanic(func() error {
			for b := range empty {
				more, err := b.fill(it, next)
				filled <- b
				if !more {
					return err
				}
			}
			return nil
		})
	})
	for b := range filled {
		start := 0
		for _, end := range b.ends {
			if !fn(b.data[start:end.key:end.key], b.data[end.key:end.value:end.value]) {
				return nil
			}
			start = end.value
		}
		empty <- b
	}
	return result
}
