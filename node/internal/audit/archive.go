package audit

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/problem"
)

// Every node archives its own journals, and deletes records only after its own archive has them (but see prune.go). A
// journal is trimmed from the front, one file at a time. A record therefore stays until all earlier
// records in its shard have expired, whatever their fleets.

const (
	archiveInterval = 30 * time.Second // between scans for expired records
	archiveBytes    = 256 << 20        // approximate journal bytes per archive file
)

// archiver holds a node's archiving state.
type archiver struct {
	mu struct {
		sync.Mutex
		turn   map[uint32]chan struct{} // capacity 1: held while the shard is being archived
		until  map[uint32]recordsWait
		failed map[uint32]error // error of the latest run, by shard
	}
}

// recordsWait caches the time at which a shard's next record expires under a policy.
type recordsWait struct {
	policy string
	millis int64
}

// archiveHook calls the fault injection hook that tests use between archiving steps.
func (n *Audit) archiveHook(step string) error {
	if n.Cfg.Archives == nil {
		return nil
	}
	return n.Cfg.Archives(step)
}

// recordPolicy holds each fleet's audit record retention, as read from the local control replica.
type recordPolicy struct {
	fleets map[string]control.RecordRetention
	name   string // identifies the whole policy, to detect changes

	pruneTo  int64 // if not 0, exactly the records before this journal offset count as expired
	archives bool  // pruned records are archived, unless their fleet's retention says otherwise
}

func (n *Audit) recordPolicy() recordPolicy {
	p := recordPolicy{fleets: map[string]control.RecordRetention{}}
	n.Control.View(func(c *control.Control) {
		for _, x := range c.RecordRetentions() {
			if x.Millis > 0 {
				x.Millis += n.Cfg.Clock.RecentJumps(x.Millis)
			}
			p.fleets[x.Fleet] = x
		}
	})
	for _, fleet := range slices.Sorted(maps.Keys(p.fleets)) {
		x := p.fleets[fleet]
		p.name += fmt.Sprintf("%q %d %v,", fleet, x.Millis, x.Drop)
	}
	return p
}

// expiry returns the time at which the record that ends at a journal offset expires. The result ok is false if the
// record never expires, and drop is true if it may be deleted without being archived.
func (p *recordPolicy) expiry(r *ledger.Record, end int64) (millis int64, ok, drop bool) {
	x, known := p.fleets[r.Fleet]
	if !known || r.Fleet == "" {
		x = p.fleets[control.EveryFleet]
	}
	if p.pruneTo != 0 {
		return 0, end <= p.pruneTo, x.Drop || !p.archives
	}
	return r.TimeMillis + x.Millis, x.Millis > 0, x.Drop
}

// archiveLoop periodically archives expired records and deletes them from the journals.
func (n *Audit) archiveLoop() {
	n.Every(archiveInterval, func() {
		if fleet.ClusterPaused(n.Router) {
			return
		}
		for _, shard := range n.Store.Shards() {
			for more := true; more && n.Ctx.Err() == nil; {
				var err error
				_, more, err = n.archiveShard(n.Ctx, shard, false)
				if n.archives.recordResult(shard, err); err != nil {
					more = false
					if n.Ctx.Err() == nil {
						n.Cfg.Logger.Warn("cannot archive expired audit records; they remain in the journal", "layer", "L7", "shard", shard, "error", err)
					}
				}
			}
		}
	})
}

// Archive immediately archives the expired records of every shard that has a local replica.
func (n *Audit) Archive(ctx context.Context) (api.ArchivePage, error) {
	out := api.ArchivePage{NodeID: n.ID.NodeID, Directory: n.Cfg.ArchiveDir, Runs: []api.ArchiveRun{}}
	if n.MerkleLogs.Off {
		return out, n.MerkleLogs.errNoLog(0)
	}
	var mu sync.Mutex
	var wg contain.Group
	var errs []error
	for _, shard := range n.Store.Shards() {
		wg.Go(func() { // concurrently, because each waits for a state checkpoint
			for more := true; more; {
				var run *api.ArchiveRun
				var err error
				run, more, err = n.archiveShard(ctx, shard, true)
				mu.Lock()
				if errs = append(errs, err); run != nil {
					out.Runs = append(out.Runs, *run)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	slices.SortFunc(out.Runs, func(a, b api.ArchiveRun) int {
		return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.First, b.First))
	})
	if err := errors.Join(errs...); err != nil {
		return out, problem.From(err)
	}
	var err error
	out.Archived, err = n.archivedOf(ctx, -1)
	return out, err
}

// Archived lists the record ranges that were removed from the journals, and their locations.
func (n *Audit) Archived(ctx context.Context) (api.ArchivePage, error) {
	list, err := n.archivedOf(ctx, -1)
	return api.ArchivePage{NodeID: n.ID.NodeID, Directory: n.Cfg.ArchiveDir, Runs: []api.ArchiveRun{}, Archived: list}, err
}

// cut is a file boundary up to which a journal may be trimmed.
type cut struct {
	to   floor
	drop bool
}

// archiveShard writes a shard's expired records to one archive file and deletes them from the journal. The
// result more is true if further records may have expired. If the archive file was already written before a
// crash, archiveShard reuses it.
func (n *Audit) archiveShard(ctx context.Context, shard uint32, asked bool) (run *api.ArchiveRun, more bool, err error) {
	policy := n.recordPolicy()
	if n.MerkleLogs.Off || policy.name == "" || !asked && n.archives.waits(shard, policy.name, n.LedgerMillis()) {
		return nil, false, nil
	}
	return n.removeRecords(ctx, shard, &policy)
}

// removeRecords is archiveShard with a given policy.
func (n *Audit) removeRecords(ctx context.Context, shard uint32, policy *recordPolicy) (run *api.ArchiveRun, more bool, err error) {
	turn := n.archives.turnOf(shard)
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
	if n.Store.Journal(shard) == nil {
		return nil, false, nil
	}
	from, err := n.FloorHere(shard)
	if err != nil {
		return nil, false, err
	}
	written, err := n.writtenFrom(shard, from.Records+1)
	if err != nil {
		return nil, false, err
	}
	c, err := n.findCut(ctx, shard, from, written, policy, n.LedgerMillis())
	if err != nil || c == nil {
		return nil, false, err
	}
	l, err := n.saveHashes(shard, &c.to)
	if err != nil {
		return nil, false, err
	}
	run = &api.ArchiveRun{Shard: shard, First: from.Records + 1, Last: c.to.Records, Dropped: c.drop}
	if !c.drop {
		if run.File, err = n.writeArchive(ctx, shard, from, c.to, l); err != nil {
			return nil, false, err
		}
	}
	if err := n.archiveHook("archived"); err != nil {
		return nil, false, err
	}
	c.to.Archive, c.to.Node, c.to.Pruned, c.to.Checkpoint = run.File, n.ID.NodeID, from.Pruned, from.Checkpoint
	if n.Cfg.PruneDisk {
		if err := n.markPruned(ctx, shard, &c.to); err != nil {
			return nil, false, err
		}
	}
	if err := n.Store.TrimJournal(shard, c.to.offset, c.to.Note()); err != nil {
		return nil, false, problem.Internal(err)
	}
	if err := n.awaitTrim(ctx, shard, c.to.offset); err != nil {
		return nil, false, err
	}
	n.DiskUse.Changed()
	n.Cfg.Logger.Info("removed expired audit records from the journal", "layer", "L7", "shard", shard, "first", run.First, "last", run.Last, "archive", run.File,
		"pruned", policy.pruneTo != 0)
	return run, true, nil
}

// saveHashes checks a new floor against the shard's Merkle log and makes the log durable, because the hashes of deleted
// records cannot be recomputed. It returns nil at audit level "log".
func (n *Audit) saveHashes(shard uint32, to *floor) (*merkle.Log, error) {
	if n.MerkleLogs.Off {
		return nil, nil
	}
	l, err := n.MerkleLog(shard)
	if err != nil {
		return nil, err
	}
	own, err := l.HeadAt(to.Records)
	if err != nil {
		return nil, err
	}
	if own.Root != to.tree.Root() {
		return nil, n.errCorrupt(&api.BadRecord{Shard: shard, Seq: to.Records, Reason: "the records up to this one do not match the stored Merkle root"})
	}
	return l, l.Save()
}

func (a *archiver) turnOf(shard uint32) chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.turn[shard] == nil {
		a.mu.turn[shard] = make(chan struct{}, 1)
	}
	return a.mu.turn[shard]
}

// awaitTrim waits until a state checkpoint has moved the journal's start to offset.
func (n *Audit) awaitTrim(ctx context.Context, shard uint32, offset int64) error {
	for {
		if start, _ := n.Store.JournalFloor(shard); start >= offset {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-n.Ctx.Done():
			return n.Ctx.Err()
		case <-time.After(lease.TimerInterval):
		}
	}
}

// recordResult records the result of archiving a shard for the doctor report.
func (a *archiver) recordResult(shard uint32, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if delete(a.mu.failed, shard); err != nil {
		a.mu.failed[shard] = err
	}
}

// CheckArchive adds the status of audit record archiving to the doctor report.
func (n *Audit) CheckArchive(add route.AddCheck) {
	n.archives.mu.Lock()
	defer n.archives.mu.Unlock()
	for _, shard := range slices.Sorted(maps.Keys(n.archives.mu.failed)) {
		add(route.LayerGovernance, "archive", route.CheckWarn, "the records remain in the journal; check the archive directory and its disk, then run quorate ledger archive",
			"shard %d: cannot archive expired records: %v", shard, n.archives.mu.failed[shard])
		return
	}
	policy := n.recordPolicy()
	if policy.name == "" && n.Cfg.PruneDisk {
		add(route.LayerGovernance, "archive", route.CheckOK, "", "audit records are kept until their disk space is needed (--disk-policy prune)")
		return
	}
	if policy.name == "" {
		add(route.LayerGovernance, "archive", route.CheckOK, "", "audit records are kept forever (set a limit with quorate ledger retention --records DURATION)")
		return
	}
	add(route.LayerGovernance, "archive", route.CheckOK, "", "expired audit records are archived in %s", n.Cfg.ArchiveDir)
}

func (a *archiver) waits(shard uint32, policy string, now int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	w, ok := a.mu.until[shard]
	return ok && w.policy == policy && now < w.millis
}

// findCut returns the point up to which a journal may be trimmed, or nil. If the active file starts with
// expired records, findCut rotates that file so that it can be deleted later. If an archive is left over from
// a crash, the parameter written is its last record, and the cut stops there.
func (n *Audit) findCut(ctx context.Context, shard uint32, from floor, written uint64, policy *recordPolicy, now int64) (*cut, error) {
	starts := n.Store.JournalFiles(shard)
	last := starts[len(starts)-1]
	at, wait := cut{to: from, drop: true}, int64(control.MaxRetentionMillis)+now
	at.to.tree = from.tree.Clone()
	var best *cut
	i, _ := slices.BinarySearch(starts, from.offset+1)
	bad, err := n.walkShard(ctx, shard, from.position, func(r *ledger.Record, body []byte, next position) bool {
		millis, ok, drop := policy.expiry(r, next.offset)
		if !ok || millis > now {
			if ok {
				wait = millis
			}
			return false
		}
		at.to.position, at.drop = next, at.drop && drop
		at.to.tree.Append(proof.Leaf(body))
		for i < len(starts) && starts[i] < next.offset { // skip file boundaries inside a record
			i++
		}
		if i < len(starts) && starts[i] == next.offset {
			best = n.cutAt(&at)
		}
		return best == nil || best.to.Records != written && next.offset-from.offset < archiveBytes
	})
	if err != nil || bad != nil {
		if bad != nil {
			err = n.errCorrupt(bad)
		}
		return nil, err
	}
	if (best == nil || best.to.Records != written) && at.to.offset > last { // the active file has expired records: rotate it
		if err := n.Store.CutJournal(shard); err != nil {
			return nil, problem.Internal(err)
		}
		if again := n.Store.JournalFiles(shard); again[len(again)-1] == at.to.offset {
			best = n.cutAt(&at)
		}
	}
	if best == nil && policy.pruneTo == 0 {
		n.archives.mu.Lock()
		n.archives.mu.until[shard] = recordsWait{policy.name, wait}
		n.archives.mu.Unlock()
	}
	return best, nil
}

// writtenFrom looks for an archive that starts at the given sequence number. It returns the sequence number
// of that archive's last record, or 0 if there is no such archive.
func (n *Audit) writtenFrom(shard uint32, first uint64) (last uint64, err error) {
	err = n.MerkleLogs.Fs.Walk(n.Cfg.ArchiveDir, func(path string, _ int64) {
		var s uint32
		var f, l uint64
		name := filepath.Base(path)
		if k, _ := fmt.Sscanf(name, "%d-%d-%d", &s, &f, &l); k == 3 && s == shard && f == first && merkle.ArchiveName(s, f, l) == name {
			last = max(last, l)
		}
	})
	if err != nil {
		err = archiveError(err)
	}
	return last, err
}

func (n *Audit) cutAt(at *cut) *cut {
	c := &cut{to: floor{position: at.to.position, tree: at.to.tree.Clone()}, drop: at.drop}
	c.to.Floor = merkle.NewFloor(c.to.head, c.to.tree)
	return c
}

// writeArchive writes the records between two floors to a file, with a checkpoint signed by a
// majority of nodes. If the file already exists, writeArchive verifies it instead.
func (n *Audit) writeArchive(ctx context.Context, shard uint32, from, to floor, l *merkle.Log) (string, error) {
	name := merkle.ArchiveName(shard, from.Records+1, to.Records)
	path := filepath.Join(n.Cfg.ArchiveDir, name)
	if there, err := n.MerkleLogs.Fs.Exists(path); err != nil {
		return "", problem.Internal(err)
	} else if there {
		rep, err := merkle.VerifyArchive(n.MerkleLogs.Fs, path)
		if err == nil && (rep.Cluster != hex.EncodeToString(n.ID.ClusterID[:]) || rep.Records != to.Records-from.Records) {
			err = fmt.Errorf("%s: %w: the file contains different records", path, merkle.ErrArchive)
		}
		return name, archiveError(err)
	}
	signed, c, err := n.checkpointParsed(ctx)
	if err != nil {
		return "", err
	}
	head, _ := c.Head(shard)
	if head.Size < to.Records {
		return "", problem.NotThereYet.Errorf("shard %d: the checkpoint covers %d records, but the archive needs %d", shard, head.Size, to.Records)
	}
	var links tlog.TreeProof
	if to.Records < head.Size {
		if links, err = tlog.ProveTree(int64(head.Size), int64(to.Records), l); err != nil {
			return "", problem.Internal(err)
		}
	}
	if err := n.archiveHook("signed"); err != nil {
		return "", err
	}
	keys, err := n.AuditKeys(ctx)
	if err != nil {
		return "", err
	}
	x := merkle.Archive{FS: n.MerkleLogs.Fs, Path: path, Signed: signed, Keys: keys,
		Header: proof.NewArchiveHeader(&c, &from.tree, to.Records, head, links),
		Each: func(fn func([]byte, *ledger.Record) error) error {
			return n.eachRecord(ctx, shard, from, to.Records, fn)
		}}
	return name, archiveError(x.Write())
}

func (n *Audit) eachRecord(ctx context.Context, shard uint32, from floor, last uint64, fn func([]byte, *ledger.Record) error) error {
	var fnErr error
	seq := from.Records
	bad, err := n.walkShard(ctx, shard, from.position, func(r *ledger.Record, body []byte, _ position) bool {
		fnErr, seq = fn(body, r), r.Seq
		return fnErr == nil && seq < last
	})
	switch {
	case errors.Join(fnErr, err) != nil:
		return errors.Join(fnErr, err)
	case bad != nil:
		return n.errCorrupt(bad)
	case seq != last:
		return fmt.Errorf("the journal ends at record %d of %d", seq, last)
	}
	return nil
}

func archiveError(err error) error {
	if err == nil {
		return nil
	}
	return problem.NotArchived.Errorf("%v", err)
}
