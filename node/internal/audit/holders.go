package audit

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/transfer"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/problem"
	"golang.org/x/mod/sumdb/tlog"
)

// For a shard without a local replica, a node gets audit data from a node that has one (a holder). The node
// does not trust that data. It signs a tree head only with a proof that the head extends the last one that it
// signed, and it checks records against signed heads.

// registerHandlers registers the RPC handlers.
func (n *Audit) registerHandlers() {
	route.Handle(n.Router, route.MethodCosign, n.cosignHere)
	transfer.Serve(n.Router, route.MethodInspectLog, n.serveInspection)
	route.Handle(n.Router, route.MethodHead, n.headHere)
	route.Handle(n.Router, route.MethodLinks, n.consistencyLocal)
	route.Handle(n.Router, route.MethodLeaf, n.LeafHere)
	route.Handle(n.Router, route.MethodFind, n.findHere)
	route.Handle(n.Router, route.MethodNote, n.noteHere)
	route.Handle(n.Router, route.MethodRecords, n.recordsHere)
}

// atHolder runs a request locally if this node has a replica of the shard. Otherwise it tries the
// shard's leader, then the other replicas.
func atHolder[Q, R any](ctx context.Context, n *Audit, shard uint32, m route.Method, q Q, local func(context.Context, Q) (R, error)) (R, error) {
	var errs []error
	if n.Store.Journal(shard) != nil {
		r, err := local(ctx, q)
		if !errors.Is(err, merkle.ErrGap) { // after ErrGap, another node may still have the hashes
			return r, err
		}
		errs = append(errs, problem.ProofArchived.Errorf("shard %d: cannot build a proof for this log size because this node has no hashes from before the start of its journal", shard))
	}
	return atOtherHolder[R](ctx, n, shard, m, q, errs...)
}

// atOtherHolder is atHolder without the local replica. The last argument holds the errors of earlier attempts.
func atOtherHolder[R, Q any](ctx context.Context, n *Audit, shard uint32, m route.Method, q Q, errs ...error) (R, error) {
	var zero R
	leader, _ := n.Leaders.Of(shard)
	ids := []uint64{leader}
	if p, ok := n.Placement(shard); ok {
		ids = append(ids, p.Voters...)
	}
	for i, id := range ids {
		if id == 0 || id == n.ID.RaftID || i > 0 && id == leader || !n.Peers.Up(id) {
			continue
		}
		r, err := route.CallPeer[Q, R](ctx, n.Router, id, m, q)
		if err == nil {
			return r, nil
		}
		errs = append(errs, err)
	}
	var known *api.Error
	if len(errs) > 0 && errors.As(errs[0], &known) {
		return zero, known
	}
	return zero, problem.NoHolder.Errorf("no node with a replica of shard %d responded: %v", shard, errors.Join(errs...))
}

func (n *Audit) headHere(ctx context.Context, q route.ShardRequest) (route.HeadResponse, error) {
	if q.Barrier {
		return n.LocalReadIndex(ctx, q)
	}
	if n.Store.Journal(q.Shard) == nil {
		return route.HeadResponse{}, problem.ErrNotLeader
	}
	a := route.HeadResponse{Records: n.Head(q.Shard).Seq}
	a.Start, a.Note = n.Store.JournalFloor(q.Shard)
	if n.MerkleLogs.Off {
		return a, nil
	}
	l, err := n.MerkleLog(q.Shard)
	if err != nil {
		return a, err
	}
	h := l.Head()
	a.Size, a.Root = h.Size, hex.EncodeToString(h.Root[:])
	return a, nil
}

// auditBarrier waits until the local journals contain every record acknowledged before the call. The last
// argument selects one shard; a negative value selects all shards. Shards without a local replica are read
// from their leader when it is reachable.
func (n *Audit) auditBarrier(ctx context.Context, only int) error {
	if api.IsStale(ctx) {
		return nil
	}
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	shards := n.Shards()
	errs := make([]error, shards)
	var wg contain.Group
	for shard := range shards {
		if only >= 0 && uint32(only) != shard {
			continue
		}
		wg.Go(func() { errs[shard] = n.WaitCaughtUp(ctx, shard) })
	}
	wg.Wait()
	i := slices.IndexFunc(errs, func(err error) bool { return err != nil })
	if i < 0 {
		return nil
	}
	if e := problem.From(errs[i]); e.Layer == 5 {
		return e.WithHint("retry, or use consistency=stale (quorate ledger log --stale) to read this node's local copy")
	}
	return errs[i]
}

// treeHead returns a shard's tree head from the local replica or from a holder.
func (n *Audit) treeHead(ctx context.Context, shard uint32) (proof.Head, error) {
	if n.Store.Journal(shard) != nil {
		l, err := n.MerkleLog(shard)
		if err != nil {
			return proof.Head{}, err
		}
		return l.Head(), nil
	}
	a, err := atHolder(ctx, n, shard, route.MethodHead, route.ShardRequest{Shard: shard}, n.headHere)
	if err != nil {
		return proof.Head{}, err
	}
	root, err := hex.DecodeString(a.Root)
	if a.Root == "" || err != nil || len(root) != tlog.HashSize {
		return proof.Head{}, problem.AuditNotHashed.Errorf("shard %d has no replica on this node, and the node that has one runs with audit level %q", shard, AuditLog).
			WithHint("start all nodes with --audit-level=hash")
	}
	return proof.Head{Shard: shard, Size: a.Size, Root: tlog.Hash(root)}, nil
}

// recordCount returns a shard's record count from the local replica or from a holder.
func (n *Audit) recordCount(ctx context.Context, shard uint32) (uint64, error) {
	a, err := atHolder(ctx, n, shard, route.MethodHead, route.ShardRequest{Shard: shard}, n.headHere)
	return a.Records, err
}

// consistencyLocal proves that a shard's tree of size q.To extends its tree of size q.From.
func (n *Audit) consistencyLocal(_ context.Context, q route.ShardRequest) (p proof.ConsistencyProof, err error) {
	l, err := n.MerkleLog(q.Shard)
	if err != nil {
		return p, err
	}
	if have := l.Head().Size; q.From > q.To || q.To > have {
		return p, problem.NotThereYet.Errorf("shard %d: cannot prove consistency from %d to %d with %d records", q.Shard, q.From, q.To, have)
	}
	head, err := l.HeadAt(q.To)
	if err != nil {
		return p, err
	}
	old, err := l.HeadAt(q.From)
	if err != nil {
		return p, err
	}
	var path tlog.TreeProof
	if q.From > 0 {
		path, err = tlog.ProveTree(int64(q.To), int64(q.From), l)
	}
	return proof.NewConsistencyProof(old, head, path), err
}

// leaf holds a record's canonical bytes and its Merkle inclusion path.
type leaf struct {
	Body []byte      `json:"body"`
	Path []tlog.Hash `json:"path"`
}

// LeafHere proves that record q.From is included in the tree of size q.To.
func (n *Audit) LeafHere(ctx context.Context, q route.ShardRequest) (leaf, error) {
	l, err := n.MerkleLog(q.Shard)
	if err != nil {
		return leaf{}, err
	}
	if have := l.Head().Size; q.From == 0 || q.From > q.To || q.To > have {
		return leaf{}, problem.NoRecord(q.Shard, have)
	}
	if f, err := n.FloorHere(q.Shard); err != nil {
		return leaf{}, err
	} else if q.From <= f.Records {
		return leaf{}, errArchived(q.Shard, &f.Floor)
	}
	body, _, err := n.recordAt(ctx, q.Shard, q.From)
	if err != nil {
		return leaf{}, err
	}
	path, err := tlog.ProveRecord(int64(q.To), int64(q.From-1), l)
	if err != nil {
		return leaf{}, problem.Internal(fmt.Errorf("shard %d: %w", q.Shard, err))
	}
	return leaf{body, path}, nil
}
