package task

import "github.com/quorate/quorate/ledger/shard"

// The tasks of one submission may be in several shards, so their requests for slots arrive in any order. Their IDs
// have the same time and consecutive serials. Serials of different submissions are random and say nothing about
// order. Since Format4, requests therefore wait in the order in which their batches arrived, and then by serial.

// batchID is the part of a task ID that a batch shares: the time, and the upper 40 bits of the serial.
type batchID [11]byte

func batchOf(id shard.TaskID) batchID { return batchID(id[2:]) }

// waitingBatch is a batch with waiting requests. It is derived from their rows.
type waitingBatch struct {
	seq      uint64 // their request.batch
	requests int
}

// countBatch adds a waiting request to its batch, or with sign -1 removes it.
func (l *limit) countBatch(q *request, sign int) {
	if q.batch == 0 {
		return
	}
	if l.batches == nil {
		l.batches = map[batchID]waitingBatch{}
	}
	id := batchOf(q.id)
	l.batches[id] = waitingBatch{q.batch, l.batches[id].requests + sign}
	if l.batches[id].requests == 0 {
		delete(l.batches, id)
	}
	if len(l.batches) == 0 {
		l.batches = nil // a map keeps its largest size
	}
}
