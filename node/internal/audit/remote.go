package audit

import (
	"context"
	"errors"
	"math"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
)

// RemoteJournal reads a shard's journal from its leader. Journals are byte-identical, so an offset
// is valid on every node.
type RemoteJournal struct {
	ctx   context.Context
	n     *Audit
	shard uint32
}

// recordsRequest requests the records of a shard's journal starting at an offset.
type recordsRequest struct {
	Shard  uint32 `json:"shard"`
	Offset int64  `json:"offset"`
	// Event streams use these fields. Older releases ignore them.
	Wait  bool      `json:"wait,omitempty"`  // wait briefly for a record
	Probe *Position `json:"probe,omitempty"` // respond with End and Lost instead of records
}

type recordsResponse struct {
	Records [][]byte `json:"records"`
	Next    []int64  `json:"next"` // offset that follows each record

	End  *Position `json:"end,omitempty"`
	Lost bool      `json:"lost,omitempty"` // the probe lies in lost history
}

// recordsBytes limits the size of one response.
const recordsBytes = 1 << 20

// pollBytes is the limit for an event stream, which holds one response per shard.
const pollBytes = 128 << 10

// Append panics, because a remote journal is read-only.
func (RemoteJournal) Append([]byte) { panic("node: a remote journal is read only") }

// Size returns math.MaxInt64, because the remote size is unknown.
func (RemoteJournal) Size() int64 { return math.MaxInt64 }

// Read implements raftstore.Journal.
func (j RemoteJournal) Read(offset int64, fn func(offset, next int64, record []byte) bool) error {
	for {
		a, err := route.QueryLeader(j.ctx, j.n.Router, j.shard, route.MethodRecords, recordsRequest{Shard: j.shard, Offset: offset}, j.n.recordsHere)
		if err != nil || len(a.Records) == 0 {
			return err
		}
		more := true
		err = a.consume(offset, func(at, next int64, record []byte) bool {
			offset, more = next, fn(at, next, record)
			return more
		})
		if err != nil || !more {
			return err
		}
	}
}

// consume passes the records, which begin at offset, to fn and removes them, until fn returns false.
func (a *recordsResponse) consume(offset int64, fn func(offset, next int64, record []byte) bool) error {
	for more := true; more && len(a.Records) > 0; {
		if len(a.Next) == 0 || a.Next[0] <= offset {
			return problem.ErrShort
		}
		more = fn(offset, a.Next[0], a.Records[0])
		offset, a.Records, a.Next = a.Next[0], a.Records[1:], a.Next[1:]
	}
	return nil
}

// awaitRecords waits at most eventPollInterval for a local journal to grow beyond offset.
func (n *Audit) awaitRecords(ctx context.Context, j raftstore.Journal, offset int64) {
	ctx, cancel := context.WithTimeout(ctx, eventPollInterval)
	defer cancel()
	for wake := n.Applied.Next(); j.Size() <= offset; wake = n.Applied.Next() {
		select {
		case <-wake:
		case <-ctx.Done():
			return
		}
	}
}

func (n *Audit) recordsHere(ctx context.Context, q recordsRequest) (recordsResponse, error) {
	limit := recordsBytes
	if j := n.Store.Journal(q.Shard); j != nil && q.Wait {
		limit = pollBytes
		n.awaitRecords(ctx, j, q.Offset)
	}
	var a recordsResponse
	j := n.Store.Journal(q.Shard)
	switch {
	case j == nil:
		return a, problem.ErrNotLeader
	case q.Offset < 0:
		return a, problem.ErrShort
	case q.Probe != nil:
		return recordsResponse{End: new(n.End(q.Shard)), Lost: n.lostAt(ctx, q.Shard, importPosition(*q.Probe)) != 0}, nil
	case q.Offset >= j.Size():
		return a, nil
	}
	size := 0
	err := j.Read(q.Offset, func(_, next int64, record []byte) bool {
		a.Records, a.Next = append(a.Records, append([]byte(nil), record...)), append(a.Next, next)
		size += len(record)
		return size < limit
	})
	if errors.Is(err, raftstore.ErrTrimmed) {
		err = n.errTrimmed(q.Shard)
	}
	return a, err
}
