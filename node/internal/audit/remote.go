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
}

type recordsResponse struct {
	Records [][]byte `json:"records"`
	Next    []int64  `json:"next"` // offset that follows each record
}

// recordsBytes limits the size of one response.
const recordsBytes = 1 << 20

// Append panics, because a remote journal is read-only.
func (RemoteJournal) Append([]byte) { panic("node: a remote journal is read only") }

// Size returns math.MaxInt64, because the remote size is unknown.
func (RemoteJournal) Size() int64 { return math.MaxInt64 }

// Read implements raftstore.Journal.
func (j RemoteJournal) Read(offset int64, fn func(offset, next int64, record []byte) bool) error {
	for {
		a, err := route.QueryLeader(j.ctx, j.n.Router, j.shard, route.MethodRecords, recordsRequest{j.shard, offset}, j.n.recordsHere)
		if err != nil || len(a.Records) == 0 {
			return err
		}
		for i, r := range a.Records {
			if i >= len(a.Next) || a.Next[i] <= offset {
				return problem.ErrShort
			}
			if !fn(offset, a.Next[i], r) {
				return nil
			}
			offset = a.Next[i]
		}
	}
}

func (n *Audit) recordsHere(_ context.Context, q recordsRequest) (recordsResponse, error) {
	var a recordsResponse
	j := n.Store.Journal(q.Shard)
	switch {
	case j == nil:
		return a, problem.ErrNotLeader
	case q.Offset < 0:
		return a, problem.ErrShort
	case q.Offset >= j.Size():
		return a, nil
	}
	size := 0
	err := j.Read(q.Offset, func(_, next int64, record []byte) bool {
		a.Records, a.Next = append(a.Records, append([]byte(nil), record...)), append(a.Next, next)
		size += len(record)
		return size < recordsBytes
	})
	if errors.Is(err, raftstore.ErrTrimmed) {
		err = n.errTrimmed(q.Shard)
	}
	return a, err
}
