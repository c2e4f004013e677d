package route

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/slim"
)

// fullNodeBackoff is how long CallFull skips a peer that is slim or did not respond. Leases are evaluated
// one after another, so each of them must not wait for the same silent peer.
const fullNodeBackoff = 3 * time.Second

// skippedPeers holds the peers that CallFull currently skips.
type skippedPeers struct{ byID sync.Map } // raft ID → skippedPeer

type skippedPeer struct {
	since time.Time
	slim  bool
}

func (s *skippedPeers) get(id uint64) (p skippedPeer, skipped bool) {
	v, _ := s.byID.Load(id)
	p, skipped = v.(skippedPeer)
	return p, skipped && time.Since(p.since) < fullNodeBackoff
}

// HandleFull is [Handle] for a method that slim nodes call with [CallFull]. A slim node rejects it.
func HandleFull[Q, R any](n *Router, m Method, local func(context.Context, Q) (R, error)) {
	Handle(n, m, func(ctx context.Context, q Q) (r R, err error) {
		if slim.Build {
			return r, problem.NotInBuild("this evaluator")
		}
		return local(ctx, q)
	})
}

// CallFull forwards an evaluation that needs an omitted feature to the first full node that responds. The
// method must have no side effects. The error is not_in_build if every member is slim, and no_full_node if
// a member that may be full does not respond.
func CallFull[Q, R any](ctx context.Context, n *Router, m Method, feature string, q Q) (R, *api.Error) {
	if n.sandbox != nil {
		n = n.sandbox.live
	}
	allSlim := true
	for _, x := range n.Others() {
		p, skipped := n.notFull.get(x.RaftID)
		if !skipped && n.Peers.Up(x.RaftID) {
			r, err := CallPeer[Q, R](ctx, n, x.RaftID, m, q)
			e, responded := errors.AsType[*api.Error](err)
			if p.slim = problem.IsNotInBuild(e); err == nil || responded && !p.slim && e.Retry == api.RetryNo {
				return r, e
			}
			if ctx.Err() == nil {
				n.notFull.byID.Store(x.RaftID, skippedPeer{time.Now(), p.slim})
			}
		} else if !skipped {
			p.slim = false // it may return with another build
		}
		allSlim = allSlim && p.slim
	}
	var none R
	if allSlim {
		return none, problem.NotInBuild(feature)
	}
	return none, problem.NoFullNode(feature)
}
