package trust

// Until its batch is committed, an attempt exists only in the memory of its shard's replicas, and a backup of the
// control shard lacks it. No particular node is sure to have it. The control leader may lag or have no replica,
// and even the shard's leader lacks the attempts that it skipped by loading a snapshot or a checkpoint.
//
// A flush therefore takes the shard's read index, asks every replica how many attempts it has pending up to that
// index, and has the one with the most send them.
//
// Invariants:
//   - A replica responds only after it has applied the read index, which covers every acknowledged attempt.
//   - Any number of nodes may send at once, because the control shard accepts each range of indexes once.
//   - A batch closes its range permanently, so a leader flushes before it sends the first batch of its term.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// flushRetry is the pause between two tries of a flush.
const flushRetry = 100 * time.Millisecond

// pendingRequest asks a replica for the number of its pending attempts up to a log index.
type pendingRequest struct {
	Shard uint32 `json:"shard"`
	Index uint64 `json:"index"`
	Send  bool   `json:"send,omitempty"` // also replicate them
}

// Flush returns nil once the control shard has every attempt that was acknowledged before the call. It keeps
// trying for the timeout of one operation. That exceeds BatchInterval, so a leader of an earlier release, which
// cannot be asked, sends a batch meanwhile.
func (s *Service) Flush(ctx context.Context) error {
	ctx, cancel := s.r.WithCallTimeout(ctx)
	defer cancel()
	if s.r.RequireFormat(ctx, ledger.Format3, "") != nil {
		return errors.New("trust scores are missing: they are replicated only once every node is upgraded")
	}
	for !s.isReplicated() { // the control leader's loop imports the counts
		s.requestBatch()
		route.Sleep(ctx, flushRetry)
		if ctx.Err() != nil {
			return errors.New("trust scores are missing: the control shard's leader has not imported them yet")
		}
	}
	shards := s.r.Shards()
	errs := make([]error, shards)
	var wg sync.WaitGroup
	for shard := uint32(1); shard < shards; shard++ {
		wg.Go(func() { errs[shard] = s.flushWithRetries(ctx, shard) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (s *Service) flushWithRetries(ctx context.Context, shard uint32) error {
	for {
		err := s.flushShard(ctx, shard)
		if err == nil {
			return nil
		}
		route.Sleep(ctx, flushRetry)
		if ctx.Err() != nil {
			return fmt.Errorf("trust scores may lack the latest attempts of shard %d: %w", shard, err)
		}
	}
}

// flushShard tries once to replicate all acknowledged attempts of a shard.
func (s *Service) flushShard(ctx context.Context, shard uint32) error {
	head, err := route.QueryLeader(ctx, s.r, shard, route.MethodHead, route.ShardRequest{Shard: shard, Barrier: true}, s.r.LocalReadIndex)
	if err != nil {
		return err
	}
	q := pendingRequest{Shard: shard, Index: head.Applied}
	node, pending := s.fullestReplica(ctx, q)
	switch {
	case node == 0:
		return errors.New("its replicas lag, are unreachable or run an earlier release")
	case pending > 0:
		q.Send = true
		_, err = s.ask(ctx, node, q)
	}
	return err
}

// fullestReplica returns the raft ID of the node with the most pending attempts, or 0 if no replica responds.
func (s *Service) fullestReplica(ctx context.Context, q pendingRequest) (node, most uint64) {
	ctx, cancel := context.WithTimeout(ctx, s.r.PeerTimeout(route.AttemptTimeout))
	defer cancel()
	var mu sync.Mutex // guards the results
	var wg sync.WaitGroup
	for _, x := range s.r.Members() {
		if x.RaftID != s.r.ID.RaftID && !s.r.Peers.Up(x.RaftID) {
			continue
		}
		wg.Go(func() {
			n, err := s.ask(ctx, x.RaftID, q)
			mu.Lock()
			defer mu.Unlock()
			if err == nil && (node == 0 || n > most) {
				node, most = x.RaftID, n
			}
		})
	}
	wg.Wait()
	return node, most
}

func (s *Service) ask(ctx context.Context, node uint64, q pendingRequest) (uint64, error) {
	if node == s.r.ID.RaftID {
		return s.pendingHere(ctx, q)
	}
	return route.CallPeer[pendingRequest, uint64](ctx, s.r, node, route.MethodPendingAttempts, q)
}

// pendingHere serves a request from the local replica.
func (s *Service) pendingHere(ctx context.Context, q pendingRequest) (uint64, error) {
	if s.r.TaskShard(q.Shard) == nil {
		return 0, problem.ErrNotLeader
	}
	if err := s.r.Store.WaitApplied(ctx, q.Shard, q.Index); err != nil {
		return 0, err
	}
	if err := s.r.AwaitControl(ctx); err != nil { // drops the attempts that are replicated already
		return 0, err
	}
	n := s.countPending(q.Shard, q.Index)
	if q.Send {
		return n, s.sendBatches(ctx, q.Shard)
	}
	return n, nil
}

func (t *Tallies) countPending(shard uint32, upto uint64) (n uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.shard(shard).pending {
		if a.index <= upto {
			n += uint64(a.n)
		}
	}
	return n
}
