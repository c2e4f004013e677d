package members

import (
	"context"
	"encoding/hex"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// A replica that was down catches up automatically. This file detects two cases that need an
// operator: a responsive replica that makes no progress, and a replica whose history differs from
// this node's.

// laggards tracks the lagging followers of the shards that this node leads.
type laggards struct {
	sync.Mutex
	of map[replicaOf]lagging
}

type replicaOf struct {
	shard uint32
	node  uint64
}

type lagging struct {
	match uint64
	since time.Time // when the follower's matched log index last changed
}

const (
	laggardInterval = 5 * time.Second
	stuckAfter      = time.Minute // long enough not to report a replica that is receiving a snapshot
)

// laggardLoop periodically records the progress of lagging followers.
func (n *Members) laggardLoop() {
	n.Every(laggardInterval, func() { n.Laggards.look(n, n.Cfg.Now()) })
}

func (l *laggards) look(n *Members, now time.Time) {
	next := map[replicaOf]lagging{}
	l.Lock()
	defer l.Unlock()
	for _, st := range n.Store.Status() {
		for _, f := range st.Followers {
			if !f.Active || f.Snapshot || f.Match >= st.Commit || st.Leader != n.ID.RaftID {
				continue
			}
			at := replicaOf{st.Shard, f.RaftID}
			p, known := l.of[at]
			if !known || p.match != f.Match {
				p = lagging{f.Match, now}
			}
			next[at] = p
		}
	}
	l.of = next
}

// Stuck returns the followers of a shard that respond, are behind, and have made no progress for
// stuckAfter.
func (l *laggards) Stuck(shard uint32, now time.Time) (ids []uint64) {
	l.Lock()
	defer l.Unlock()
	for at, p := range l.of {
		if at.shard == shard && now.Sub(p.since) >= stuckAfter {
			ids = append(ids, at.node)
		}
	}
	slices.Sort(ids)
	return ids
}

// forkTime is the timeout for fetching peers' tree heads.
const forkTime = 2 * time.Second

// CheckHistories checks that each peer's audit log is a prefix of this node's, or the reverse.
func (n *Members) CheckHistories(ctx context.Context, add route.AddCheck) {
	if n.audit.MerkleLogs.Off {
		return
	}
	ctx, cancel := n.WithPeerTimeout(ctx, forkTime)
	defer cancel()
	compared := 0
	for _, v := range n.Others() {
		if !n.Peers.Up(v.RaftID) {
			continue
		}
		for _, shard := range n.Store.Shards() {
			same, size, err := n.sameHistory(ctx, v.RaftID, shard)
			if err != nil {
				continue // skip a peer that has no replica or no hashes, or timed out
			}
			if compared++; !same {
				add(route.LayerGovernance, "histories", route.CheckFail, "keep both directories, because each may have records that the other lacks. Run the doctor on a third node to see which history the cluster follows; "+
					"`quorate restore --from-survivor` creates a cluster from the other one. To replace the diverged node: "+problem.ReplaceNode("ID"),
					"%s and %s have different histories of shard %d: their first %d records differ", n.ID.NodeID, v.NodeID, shard, size)
				return
			}
		}
	}
	add(route.LayerGovernance, "histories", route.CheckOK, "", "%d audit logs of other nodes are consistent with those of %s", compared, n.ID.NodeID)
}

// sameHistory compares a shard's tree heads on this node and a peer, at the size of the shorter
// log.
func (n *Members) sameHistory(ctx context.Context, peer uint64, shard uint32) (same bool, size uint64, err error) {
	l, err := n.audit.MerkleLog(shard)
	if err != nil {
		return false, 0, err
	}
	own := l.Head()
	a, err := route.CallPeer[route.ShardRequest, route.HeadResponse](ctx, n.Router, peer, route.MethodHead, route.ShardRequest{Shard: shard})
	switch {
	case err != nil:
		return false, 0, err
	case a.Root == "":
		return false, 0, problem.PeerNotHashed(shard)
	case a.Size <= own.Size:
		h, err := n.audit.HeadAt(ctx, shard, a.Size)
		return hex.EncodeToString(h.Root[:]) == a.Root, a.Size, err
	}
	p, err := route.CallPeer[route.ShardRequest, proof.ConsistencyProof](ctx, n.Router, peer, route.MethodLinks, route.ShardRequest{Shard: shard, From: own.Size, To: a.Size})
	return p.FromRoot == hex.EncodeToString(own.Root[:]), own.Size, err
}
