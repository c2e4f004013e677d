package audit

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// An event stream reads each shard that this node does not replicate by long polling a node that does. The polls run
// beside the stream, so an unreachable shard delays only its own events. A shard has at most one poll or unread page,
// which begins at the stream's position. Positions are valid on all replicas, so the source may change between pages.

// pollPause is the least time between two polls without records. Older releases respond at once.
const pollPause = 250 * time.Millisecond

// replicates reports whether the local replica of a shard receives its new records. A replica that is
// moving here may be far behind, and one that has moved away stays on disk for a while.
func (n *Audit) replicates(shard uint32) bool {
	st, here := n.Store.ShardStatus(shard)
	if shard == spec.ControlShard || here && st.Leader == n.ID.RaftID {
		return true
	}
	p, placed := n.Placement(shard)
	return here && (!placed || slices.Contains(p.Voters, n.ID.RaftID) && slices.Contains(st.Voters, n.ID.RaftID))
}

// poll is one request for a shard's next records. The stream reads the other fields after done is closed.
type poll struct {
	done chan struct{}
	from *position // nil: the start of the journal, which is not known yet
	page recordsResponse
	err  error
}

// remoteEvents holds the polls of one stream.
type remoteEvents struct {
	n       *Audit
	polls   map[uint32]*poll
	arrived chan struct{} // capacity 1: a poll is done
	running contain.Group
}

// walk is like walkShard, but never blocks. It reads the records after at[shard] that have arrived, or asks for more.
func (r *remoteEvents) walk(ctx context.Context, shard uint32, at map[uint32]position, fn visitor) (*api.BadRecord, error) {
	p := r.polls[shard]
	if p == nil {
		r.start(ctx, shard, at)
		return nil, nil
	}
	select {
	case <-p.done:
	default:
		return nil, nil
	}
	if p.err != nil && problem.From(p.err).Retry != api.RetryLater {
		return nil, p.err
	}
	if len(p.page.Records) == 0 {
		delete(r.polls, shard)
		route.Wake(r.arrived)
		return nil, nil
	}
	return r.n.walkJournal(ctx, shard, p.page.consume, *p.from, func(record *ledger.Record, body []byte, next position) bool {
		*p.from = next
		return fn(record, body, next)
	})
}

func (r *remoteEvents) start(ctx context.Context, shard uint32, at map[uint32]position) {
	p := &poll{done: make(chan struct{})}
	if from, ok := at[shard]; ok {
		p.from = &from
	}
	r.polls[shard] = p
	r.running.Go(func() {
		defer route.Wake(r.arrived)
		defer close(p.done)
		began := time.Now()
		p.err = r.n.fetch(ctx, shard, p)
		if len(p.page.Records) == 0 {
			route.Sleep(ctx, pollPause-time.Since(began))
		}
	})
}

func (n *Audit) fetch(ctx context.Context, shard uint32, p *poll) (err error) {
	if p.from == nil {
		start, err := n.remoteFloor(ctx, shard)
		if err != nil {
			return err
		}
		p.from = &start.position
	}
	p.page, err = n.askRecords(ctx, recordsRequest{Shard: shard, Offset: p.from.offset, Wait: true})
	return err
}

func (n *Audit) askRecords(ctx context.Context, q recordsRequest) (recordsResponse, error) {
	return atOtherHolder[recordsResponse](ctx, n, q.Shard, route.MethodRecords, q)
}

// remoteEnd returns the position after a shard's last record on another node.
func (n *Audit) remoteEnd(ctx context.Context, shard uint32) (position, error) {
	a, err := n.askRecords(ctx, recordsRequest{Shard: shard, Offset: math.MaxInt64, Probe: &Position{}})
	if err != nil {
		return position{}, err
	}
	if a.End != nil {
		return importPosition(*a.End), nil
	}
	start, err := n.remoteFloor(ctx, shard) // an older release does not report its end, so read up to it
	if err != nil {
		return position{}, err
	}
	end := start.position
	_, err = n.walkJournal(ctx, shard, RemoteJournal{ctx, n, shard}.Read, end, func(_ *ledger.Record, _ []byte, next position) bool {
		end = next
		return true
	})
	return end, err // the stream itself reports a bad record
}

// isLost reports whether a position is known to lie in history that a shard has lost.
func (n *Audit) isLost(ctx context.Context, shard uint32, p position) bool {
	if n.replicates(shard) {
		return n.lostAt(ctx, shard, p) != 0
	}
	a, err := n.askRecords(ctx, recordsRequest{Shard: shard, Offset: math.MaxInt64, Probe: new(exportPosition(p))})
	return err == nil && a.Lost // without a response, the hash chain detects the loss later
}
