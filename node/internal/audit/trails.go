package audit

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// The audit levels of [Config.AuditLevel].
const (
	AuditLog  = "log"
	AuditHash = "hash"
)

// Intervals of trailLoop.
const (
	trailInterval      = 300 * time.Millisecond // time between journal polls
	trailSaveInterval  = 10 * time.Second       // least time between saves of the hashes
	checkpointInterval = time.Minute            // time between the control leader's checkpoints, if there are new records
)

// merkleLogs holds the Merkle logs and indexes of the locally replicated shards.
type merkleLogs struct {
	Fs           files.FS
	logger       *slog.Logger
	Dir          string
	signer       *merkle.Signer
	Off          bool // true at audit level "log"
	RepairLimit  repairLimiter
	checkpointMu sync.Mutex // serializes writes of the checkpoint file, which share one temporary name
	mu           struct {
		sync.Mutex
		of      map[uint32]*merkle.Log
		indexes map[uint32]*merkle.Index
		bad     map[uint32]error // damage found, until it is repaired
	}
}

func openMerkleLogs(cfg *route.Settings, nodeID string, raftID uint64, cluster [16]byte) (*merkleLogs, error) {
	t := &merkleLogs{Fs: files.FS{FS: cfg.FS}, logger: cfg.Logger, Dir: filepath.Join(cfg.DataDir, "audit"), Off: cfg.Unhashed}
	t.mu.indexes = map[uint32]*merkle.Index{}
	t.mu.of, t.mu.bad = map[uint32]*merkle.Log{}, map[uint32]error{}
	if err := t.Fs.MkdirAll(t.Dir); err != nil {
		return nil, fmt.Errorf("audit: %w", err)
	}
	var err error
	t.signer, err = merkle.OpenSigner(t.Fs, t.Dir, nodeID, raftID, cluster)
	return t, err
}

// errNoLog returns the reason why this node has no Merkle log for a shard.
func (t *merkleLogs) errNoLog(shard uint32) error {
	if t.Off {
		return problem.AuditNotHashed.Errorf("this node runs with audit level %q, which stores records without hashes", AuditLog)
	}
	return problem.NoReplica(shard)
}

// log returns a shard's Merkle log, opening it on first use. If there is none, it returns nil and
// an error.
func (t *merkleLogs) log(shard uint32, j merkle.Journal) (*merkle.Log, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.mu.of[shard]; l != nil {
		return l, t.mu.bad[shard]
	}
	if t.Off || j == nil {
		return nil, t.errNoLog(shard)
	}
	l, err := merkle.OpenLog(t.Fs, t.Dir, shard, j)
	if err == nil {
		if why := l.RebuildReason(); why != "" {
			t.logger.Warn("audit hashes are damaged; rebuilding them from the records", "layer", "L7", "shard", shard, "reason", why)
		}
		t.mu.of[shard] = l
		if x, err := t.indexLocked(shard, j); err == nil { // indexNew reports any error
			l.Feed(x)
		}
	}
	return l, err
}

// Bytes returns the disk usage of a shard's hashes and index.
func (t *merkleLogs) Bytes(shard uint32) (hashes, index int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.mu.of[shard]; l != nil {
		hashes = l.Bytes()
	}
	if x := t.mu.indexes[shard]; x != nil {
		index, _ = x.Bytes()
	}
	return hashes, index
}

// close saves and closes all logs and indexes.
func (t *merkleLogs) close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var errs []error
	for _, l := range t.mu.of {
		errs = append(errs, l.Close())
	}
	clear(t.mu.of)
	for _, x := range t.mu.indexes {
		errs = append(errs, x.Close())
	}
	clear(t.mu.indexes)
	return errors.Join(errs...)
}

// MerkleLog returns a shard's Merkle log after hashing any new records.
func (n *Audit) MerkleLog(shard uint32) (*merkle.Log, error) {
	l, err := n.MerkleLogs.log(shard, n.journal(shard))
	if err != nil {
		return nil, n.trailBad(shard, err)
	}
	for more := true; more; {
		if more, err = l.Advance(); err != nil {
			return l, n.trailBad(shard, err)
		}
	}
	return l, nil
}

// trailBad returns err. If err indicates journal damage, trailBad also records it and starts a
// repair.
func (n *Audit) trailBad(shard uint32, err error) error {
	if isDamage(err) {
		n.MerkleLogs.mu.Lock()
		n.MerkleLogs.mu.bad[shard] = err
		n.MerkleLogs.mu.Unlock()
		n.RepairJournal(shard, err)
		n.reportLost(err)
	}
	return err
}

// isDamage reports whether err indicates an altered or corrupt journal.
func isDamage(err error) bool {
	return errors.Is(err, merkle.ErrAltered) || errors.Is(err, raftstore.ErrCorrupt)
}

// Forget closes and deletes the hashes and index of a shard whose replica was removed. They are
// rebuilt if the shard returns.
func (t *merkleLogs) Forget(shard uint32) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var errs []error
	if l := t.mu.of[shard]; l != nil {
		errs = append(errs, l.Close())
	}
	if x := t.mu.indexes[shard]; x != nil {
		errs = append(errs, x.Close())
	}
	delete(t.mu.of, shard)
	delete(t.mu.indexes, shard)
	delete(t.mu.bad, shard)
	return errors.Join(append(errs, merkle.Remove(t.Fs, t.Dir, shard))...)
}

var errJournalGone = errors.New("journal files were truncated or missing")

// trailLoop hashes and indexes new records and saves the hashes. On the control leader, it also
// creates periodic checkpoints.
func (n *Audit) trailLoop() {
	t := n.Ticker(trailInterval)
	defer t.Stop()
	signed, trails := n.Cfg.Now(), make([]trail, 1+ledger.MaxTaskShards)
	for _, shard := range n.Store.Shards() {
		if n.Store.JournalPatched(shard) {
			n.RepairJournal(shard, errJournalGone)
		}
	}
	for {
		select {
		case <-n.Ctx.Done():
			if err := n.MerkleLogs.close(); err != nil {
				n.Cfg.Logger.Warn("cannot save audit hashes; they will be recomputed", "layer", "L7", "error", err)
			}
			return
		case <-t.C:
		}
		if n.MerkleLogs.Off {
			continue
		}
		now := n.Cfg.Now()
		for shard := range n.Shards() {
			if err := n.follow(shard, &trails[shard], now); err != nil && !isDamage(err) && n.Ctx.Err() == nil {
				n.Cfg.Logger.Warn("cannot hash audit records", "layer", "L7", "shard", shard, "error", err)
			}
		}
		if leader, _ := n.Leaders.Of(spec.ControlShard); leader == n.ID.RaftID && now.Sub(signed) > checkpointInterval {
			signed = now
			n.Background(n.checkpointNow)
		}
	}
}

// trail is the progress of trailLoop in one shard.
type trail struct {
	saved      time.Time
	checkpoint uint64 // index of the state checkpoint at the last save
}

// follow hashes and indexes a shard's new records. It saves the hashes only after a state checkpoint, because a crash
// rebuilds later records from the raft log.
func (n *Audit) follow(shard uint32, t *trail, now time.Time) error {
	st, ok := n.Store.ShardStatus(shard)
	if !ok {
		return nil
	}
	l, err := n.MerkleLog(shard)
	if err != nil {
		return err
	}
	if st.CheckpointIndex != t.checkpoint && now.Sub(t.saved) > trailSaveInterval {
		if t.saved, err = now, l.Save(); err != nil {
			return err
		}
		t.checkpoint = st.CheckpointIndex
	}
	return n.indexNew(shard, l.Head().Size)
}

// indexNew indexes the hashed records that the index is missing.
func (n *Audit) indexNew(shard uint32, size uint64) error {
	x, err := n.MerkleLogs.index(shard, n.journal(shard))
	for more := err == nil; more && n.Ctx.Err() == nil; {
		more, err = x.Advance(size)
	}
	return err
}

// RegisterKey registers this node's public key in the control shard.
func (n *Audit) RegisterKey() {
	known := false
	n.Control.View(func(c *control.Control) {
		for _, k := range c.Keys() {
			known = known || k.Key == n.MerkleLogs.signer.Key()
		}
	})
	if known {
		return
	}
	key := &control.NodeKey{RaftID: n.ID.RaftID, Key: n.MerkleLogs.signer.Key()}
	for n.Ctx.Err() == nil {
		a := n.Do(n.Ctx, spec.ControlShard, []ledger.Command{key})[0]
		if a.Err != nil {
			continue
		}
		if a.Outcome.Code != ledger.OK {
			n.Cfg.Logger.Error("cannot register this node's audit key", "layer", "L7", "code", a.Outcome.Code.String(), "detail", a.Outcome.Detail)
		}
		n.warnIfKeyReplaced()
		return
	}
}

// warnIfKeyReplaced logs a warning if this node previously signed with a different key.
func (n *Audit) warnIfKeyReplaced() {
	if n.WaitCaughtUp(n.Ctx, spec.ControlShard) != nil {
		return // shutting down
	}
	var old []string
	n.Control.View(func(c *control.Control) {
		for _, k := range c.Keys() {
			if k.RaftID == n.ID.RaftID && k.Key != n.MerkleLogs.signer.Key() {
				old = append(old, k.Key)
			}
		}
	})
	if len(old) > 0 {
		n.Cfg.Logger.Warn("this node's audit signing key was lost or damaged and has been replaced; earlier checkpoints still verify, "+
			"but the old key no longer counts towards a majority. Verifiers must fetch the keys again: quorate ledger keys",
			"layer", "L7", "key", n.MerkleLogs.signer.Key(), "old", old)
	}
}
