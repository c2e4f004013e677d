package audit

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// cosignRequest asks a peer to sign a checkpoint. A repeated request includes the consistency
// proofs that the peer asked for.
type cosignRequest struct {
	Text   string                   `json:"text"`
	Proofs []proof.ConsistencyProof `json:"proofs,omitempty"`
}

// cosignResponse holds either a signature line, or the shards that need a consistency proof and the
// tree size that each proof must start from.
type cosignResponse struct {
	Line string            `json:"line,omitempty"`
	Key  string            `json:"key,omitempty"`
	Want map[uint32]uint64 `json:"want,omitempty"`
}

// checkpointFormat is the first ledger format in which every node can read and sign version 2
// checkpoints.
const checkpointFormat = 2

// cosignWait is how long a peer waits for its replicas to catch up with the checkpoint that it is
// asked to sign.
const cosignWait = 2 * time.Second

// errBehind means that the local replica has not caught up with a checkpoint.
var errBehind = errors.New("this node's replica is behind the checkpoint")

// Checkpoint creates an audit checkpoint: the tree heads of all shards, signed by this node and by
// every reachable peer that agrees with them.
func (n *Audit) Checkpoint(ctx context.Context) ([]byte, error) {
	c := proof.Checkpoint{Cluster: [16]byte(n.ID.ClusterID), TimeMillis: n.LedgerMillis()}
	if n.FormatOf(spec.ControlShard) >= checkpointFormat {
		c.Version = 2
	}
	for shard := range n.Shards() {
		h, err := n.treeHead(ctx, shard)
		if err != nil {
			return nil, err
		}
		c.Shards = append(c.Shards, h)
	}
	text := c.Text()
	own, err := n.cosigned(ctx, text, n.cosignHere)
	if err != nil {
		return nil, problem.Internal(err)
	}
	lines := []string{own}
	var mu sync.Mutex
	var wg contain.Group
	for _, v := range n.Others() {
		if !n.Peers.Up(v.RaftID) {
			continue
		}
		wg.Go(func() {
			line, err := n.askCosign(ctx, v.RaftID, text)
			if err != nil {
				n.Cfg.Logger.Warn("a peer did not sign the audit checkpoint", "layer", "L7", "peer", v.NodeID, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			lines = append(lines, line)
		})
	}
	wg.Wait()
	signed := []byte(text + "\n" + strings.Join(lines, ""))
	return signed, n.saveCheckpoint(signed)
}

// saveCheckpoint saves the latest checkpoint in the directory of the hash files.
func (n *Audit) saveCheckpoint(signed []byte) error {
	path := filepath.Join(n.MerkleLogs.Dir, "checkpoint")
	n.MerkleLogs.checkpointMu.Lock()
	defer n.MerkleLogs.checkpointMu.Unlock()
	if err := n.MerkleLogs.Fs.Overwrite(path, signed, files.BlockBytes); err != nil { // only a copy; the next checkpoint replaces it
		return problem.Internal(err)
	}
	return nil
}

// checkpointNow creates a checkpoint if any shard has unsigned records. The control leader calls it
// periodically.
func (n *Audit) checkpointNow() {
	ctx, cancel := n.WithCallTimeout(n.Ctx)
	defer cancel()
	fresh := false
	signed := map[uint32]uint64{}
	for _, h := range n.MerkleLogs.signer.Last() {
		signed[h.Shard] = h.Size
	}
	for shard := range n.Shards() {
		h, err := n.treeHead(ctx, shard)
		fresh = fresh || err == nil && h.Size > signed[shard]
	}
	if !fresh {
		return
	}
	if _, err := n.Checkpoint(ctx); err != nil && ctx.Err() == nil {
		n.Cfg.Logger.Warn("cannot create an audit checkpoint", "layer", "L7", "error", err)
	}
}

// askCosign requests a peer's signature and verifies it.
func (n *Audit) askCosign(ctx context.Context, id uint64, text string) (string, error) {
	return n.cosigned(ctx, text, func(ctx context.Context, q cosignRequest) (cosignResponse, error) {
		a, err := route.CallPeer[cosignRequest, cosignResponse](ctx, n.Router, id, route.MethodCosign, q)
		if err != nil || a.Line == "" {
			return a, err
		}
		v, err := note.NewVerifier(a.Key)
		if err == nil {
			_, err = note.Open([]byte(text+"\n"+a.Line), note.VerifierList(v))
		}
		return a, err
	})
}

// cosignRounds limits the attempts to obtain a signature. If the signer signs another checkpoint in
// between, it needs new proofs.
const cosignRounds = 4

// cosigned calls the function sign to obtain a signature, and supplies any consistency proofs that it requests.
func (n *Audit) cosigned(ctx context.Context, text string, sign func(context.Context, cosignRequest) (cosignResponse, error)) (string, error) {
	q := cosignRequest{Text: text}
	for range cosignRounds {
		a, err := sign(ctx, q)
		if err != nil || a.Line != "" {
			return a.Line, err
		}
		q.Proofs = q.Proofs[:0]
		for shard, from := range a.Want {
			p, err := n.Consistency(ctx, shard, from, text)
			if err != nil {
				return "", err
			}
			q.Proofs = append(q.Proofs, p)
		}
	}
	return "", errors.New("too many concurrent checkpoints")
}

// Consistency proves that a shard's head in the checkpoint text extends the earlier tree of the given size.
func (n *Audit) Consistency(ctx context.Context, shard uint32, from uint64, text string) (proof.ConsistencyProof, error) {
	c, err := proof.ParseCheckpoint(text)
	if err != nil {
		return proof.ConsistencyProof{}, err
	}
	head, ok := c.Head(shard)
	if !ok || from > head.Size {
		return proof.ConsistencyProof{}, fmt.Errorf("shard %d: size %d is not covered by the checkpoint", shard, from)
	}
	return atHolder(ctx, n, shard, route.MethodLinks, route.ShardRequest{Shard: shard, From: from, To: head.Size}, n.consistencyLocal)
}

// cosignHere signs a checkpoint if each head matches the local replica or, for a shard without one,
// has a valid consistency proof. It requests all missing proofs in one response.
func (n *Audit) cosignHere(ctx context.Context, q cosignRequest) (cosignResponse, error) {
	ctx, cancel := n.WithPeerTimeout(ctx, cosignWait)
	defer cancel()
	if c, err := proof.ParseCheckpoint(q.Text); err == nil && !n.MerkleLogs.Off {
		for _, h := range c.Shards {
			if n.Store.Journal(h.Shard) != nil {
				_ = n.checkLocalTree(ctx, h, h) // catch up before taking the signer's lock; Sign repeats the check
			}
		}
	}
	want, gaps := map[uint32]uint64{}, map[uint32]bool{}
	line, err := n.MerkleLogs.signer.Sign(q.Text, func(last, head proof.Head) error {
		switch {
		case n.Store.Journal(head.Shard) != nil && !n.MerkleLogs.Off:
			if err := n.checkLocalTree(ctx, last, head); !errors.Is(err, merkle.ErrGap) {
				return err
			}
			if last == head {
				return nil
			}
			if err := n.checkLocalTree(ctx, head, head); err != nil {
				return err
			}
			gaps[head.Shard] = true // the last signed head predates the start of this journal
		case head.Size < last.Size:
			return errors.New("the log is shorter than the last signed head")
		case last.Size == 0 || last == head:
			return nil
		}
		for i := range q.Proofs {
			if q.Proofs[i].Shard == head.Shard && q.Proofs[i].From == last.Size {
				return q.Proofs[i].Check(last, head)
			}
		}
		n.wantProofs(&q, want, gaps)
		return errors.New("a consistency proof is required")
	})
	if n.adoptPruned(ctx, want) {
		return n.cosignHere(ctx, q)
	}
	if len(want) > 0 {
		return cosignResponse{Want: want}, nil
	}
	if err != nil {
		return cosignResponse{}, err
	}
	return cosignResponse{Line: line, Key: n.MerkleLogs.signer.Key()}, nil
}

// wantProofs requests a consistency proof for each shard that cannot be checked locally, by storing the
// shard's last signed size in the map want.
func (n *Audit) wantProofs(q *cosignRequest, want map[uint32]uint64, gaps map[uint32]bool) {
	c, err := proof.ParseCheckpoint(q.Text)
	if err != nil {
		return // Sign has already parsed it
	}
	last := map[uint32]proof.Head{}
	for _, h := range n.MerkleLogs.signer.LastLocked() {
		last[h.Shard] = h
	}
	for _, h := range c.Shards {
		if l := last[h.Shard]; l.Size > 0 && l != h && (n.Store.Journal(h.Shard) == nil || n.MerkleLogs.Off || gaps[h.Shard]) {
			want[h.Shard] = l.Size
		}
	}
}

// checkLocalTree checks that both heads are prefixes of the local tree. It waits for the tree to catch
// up if necessary.
func (n *Audit) checkLocalTree(ctx context.Context, last, head proof.Head) error {
	for {
		l, err := n.MerkleLog(head.Shard)
		if err != nil {
			return err
		}
		if l.Head().Size >= max(head.Size, last.Size) {
			for _, h := range []proof.Head{last, head} {
				mine, err := l.HeadAt(h.Size)
				if err != nil {
					return err
				}
				if mine.Root != h.Root {
					return fmt.Errorf("the first %d records have a different root on this node", h.Size)
				}
			}
			return nil
		}
		if !route.Sleep(ctx, lease.TimerInterval) {
			return errBehind
		}
	}
}

// AuditKeys returns the public keys of all past and present nodes, one per line. Keys that were
// replaced, or whose node has left, are commented out.
func (n *Audit) AuditKeys(context.Context) (string, error) {
	var b strings.Builder
	n.Control.View(func(c *control.Control) {
		signs := map[uint64]control.Key{} // newest key of each current member
		for _, x := range c.Nodes() {
			signs[x.RaftID] = control.Key{}
		}
		for _, k := range c.Keys() {
			if last, here := signs[k.RaftID]; here && k.EnteredMillis >= last.EnteredMillis {
				signs[k.RaftID] = k
			}
		}
		for _, k := range c.Keys() {
			if signs[k.RaftID].Key != k.Key {
				b.WriteString(proof.Removed)
			}
			b.WriteString(k.Key + "\n")
		}
	})
	return b.String(), nil
}

// ProveRecord creates a checkpoint and returns a record's inclusion proof against it.
func (n *Audit) ProveRecord(ctx context.Context, shard uint32, seq uint64) (proof.RecordProof, error) {
	if shard >= n.Shards() {
		return proof.RecordProof{}, problem.NoShard(shard)
	}
	have, err := n.treeHead(ctx, shard)
	if err != nil {
		return proof.RecordProof{}, err
	}
	if seq == 0 || seq > have.Size {
		return proof.RecordProof{}, problem.NoRecord(shard, have.Size)
	}
	signed, c, err := n.checkpointParsed(ctx)
	if err != nil {
		return proof.RecordProof{}, err
	}
	head, _ := c.Head(shard)
	x, err := atHolder(ctx, n, shard, route.MethodLeaf, route.ShardRequest{Shard: shard, From: seq, To: head.Size}, n.LeafHere)
	if err != nil {
		return proof.RecordProof{}, err
	}
	rec, err := ledger.DecodeRecord(x.Body)
	if err == nil {
		err = tlog.CheckRecord(x.Path, int64(head.Size), head.Root, int64(seq-1), proof.Leaf(x.Body))
	}
	if err != nil {
		return proof.RecordProof{}, n.errCorrupt(&api.BadRecord{Shard: shard, Seq: seq, Reason: err.Error()})
	}
	if caller := api.CallerOf(ctx); !n.mayRead(&caller, rec) {
		return proof.RecordProof{}, problem.RecordGone(shard, seq)
	}
	return proof.NewRecordProof(x.Body, rec, head.Size, x.Path, signed), nil
}

// checkpointParsed creates a checkpoint and returns it in both signed and parsed form.
func (n *Audit) checkpointParsed(ctx context.Context) ([]byte, proof.Checkpoint, error) {
	signed, err := n.Checkpoint(ctx)
	if err != nil {
		return nil, proof.Checkpoint{}, err
	}
	text, _, _ := strings.Cut(string(signed), "\n\n")
	c, err := proof.ParseCheckpoint(text + "\n")
	if err != nil {
		return nil, c, problem.Internal(err)
	}
	return signed, c, nil
}

// ProveConsistency proves that a shard's current log extends its earlier log of the given size.
func (n *Audit) ProveConsistency(ctx context.Context, shard uint32, from uint64) (proof.ConsistencyProof, error) {
	if shard >= n.Shards() {
		return proof.ConsistencyProof{}, problem.NoShard(shard)
	}
	_, c, err := n.checkpointParsed(ctx)
	if err != nil {
		return proof.ConsistencyProof{}, err
	}
	p, err := n.Consistency(ctx, shard, from, c.Text())
	if err != nil {
		if f, ferr := n.floorOf(ctx, shard); ferr == nil && from < f.Pruned {
			return p, errArchived(shard, &f.Floor)
		}
		return p, problem.NoProof.Errorf("%v", err)
	}
	return p, nil
}
