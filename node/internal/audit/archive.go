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

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/lease"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/route"
	"github.com/quorate/quorate/node/internal/trail"
	"github.com/quorate/quorate/raftstore"
	"golang.org/x/mod/sumdb/tlog"
)

// Every node archives the journals that it has. It deletes records from a journal only when
// its own archive has them. Journals go file by file, from the beginning, so a record stays
// until all records before it in its shard may go, whatever their fleets.

const (
	archiveInterval = 30 * time.Second // between two looks at the journals
	archiveBytes    = 256 << 20        // of a journal in one archive, about
)

// archiver is what a node knows about its archives.
type archiver struct {
	one [raftstore.MaxShards]sync.Mutex // held while the shard is archived
	mu  struct {
		sync.Mutex
		until  map[uint32]recordsWait
		failed map[uint32]error // of the last look
	}
}

// recordsWait says until when no record's time is over, under a policy.
type recordsWait struct {
	policy string
	millis int64
}

// stepped is between two steps: tests have archiving fail there.
func (n *Audit) stepped(step string) error {
	if n.Cfg.Archives == nil {
		return nil
	}
	return n.Cfg.Archives(step)
}

// recordPolicy is how long audit records live, as far as this node's control
// replica knows.
type recordPolicy struct {
	fleets map[string]ledger.RecordRetention
	name   string // of the whole
}

func (n *Audit) recordPolicy() recordPolicy {
	p := recordPolicy{fleets: map[string]ledger.RecordRetention{}}
	n.Control.View(func(c *ledger.Control) {
		for _, x := range c.RecordRetentions() {
			if x.Millis > 0 {
				x.Millis += n.Cfg.Clock.Leapt(x.Millis)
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

// over says when a record may go. ok is false if it stays for ever, and drop says that it
// needs no archive.
func (p *recordPolicy) over(r *ledger.Record) (millis int64, ok, drop bool) {
	x, known := p.fleets[r.Fleet]
	if !known || r.Fleet == "" {
		x = p.fleets[ledger.EveryFleet]
	}
	return r.TimeMillis + x.Millis, x.Millis > 0, x.Drop
}

// archiveLoop archives the records whose time is over, and deletes them from the journals.
func (n *Audit) archiveLoop() {
	n.Every(archiveInterval, func() {
		for _, shard := range n.Store.Shards() {
			for more := true; more && n.Ctx.Err() == nil; {
				var err error
				_, more, err = n.archiveShard(n.Ctx, shard, false)
				if n.archives.ended(shard, err); err != nil {
					more = false
					if n.Ctx.Err() == nil {
						n.Cfg.Logger.Warn("audit records whose time is over stay: they are not archived", "layer", "L7", "shard", shard, "error", err)
					}
				}
			}
		}
	})
}

// Archive does the same at once, in all shards that have a replica here.
func (n *Audit) Archive(ctx context.Context) (api.ArchivePage, error) {
	out := api.ArchivePage{NodeID: n.ID.NodeID, Directory: n.Cfg.ArchiveDir, Runs: []api.ArchiveRun{}}
	if n.Trails.Off {
		return out, n.Trails.errNoTrail(0)
	}
	var mu sync.Mutex
	var wg contain.Group
	var errs []error
	for _, shard := range n.Store.Shards() {
		wg.Go(func() { // each waits for a state checkpoint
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

// Archived says which records the journals lack, and where they are.
func (n *Audit) Archived(ctx context.Context) (api.ArchivePage, error) {
	list, err := n.archivedOf(ctx, -1)
	return api.ArchivePage{NodeID: n.ID.NodeID, Directory: n.Cfg.ArchiveDir, Runs: []api.ArchiveRun{}, Archived: list}, err
}

// cut is how much of a journal may go: up to where one of its files begins.
type cut struct {
	to   floor
	drop bool
}

// archiveShard archives the records of one shard whose time is over, or as many as one file
// holds, and deletes them from the journal. It writes no record again that a crash left in
// an archive.
func (n *Audit) archiveShard(ctx context.Context, shard uint32, asked bool) (run *api.ArchiveRun, more bool, err error) {
	a := &n.archives
	a.one[shard].Lock()
	defer a.one[shard].Unlock()
	policy, now := n.recordPolicy(), n.LedgerMillis()
	if n.Trails.Off || n.Store.Journal(shard) == nil || policy.name == "" || !asked && a.waits(shard, policy.name, now) {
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
	c, err := n.findCut(ctx, shard, from, written, &policy, now)
	if err != nil || c == nil {
		return nil, false, err
	}
	l, err := n.Trail(shard)
	if err != nil {
		return nil, false, err
	}
	own, err := l.HeadAt(c.to.Records)
	if err == nil && own.Root != c.to.tree.Root() {
		err = n.errCorrupt(&api.BadRecord{Shard: shard, Seq: c.to.Records, Reason: "the records up to it do not give the root that was made of them"})
	}
	if err == nil {
		err = l.Save() // hashes of what goes can't be made again
	}
	if err != nil {
		return nil, false, err
	}
	run = &api.ArchiveRun{Shard: shard, First: from.Records + 1, Last: c.to.Records, Dropped: c.drop}
	if !c.drop {
		if run.File, err = n.writeArchive(ctx, shard, from, c.to, l); err != nil {
			return nil, false, err
		}
	}
	if err := n.stepped("archived"); err != nil {
		return nil, false, err
	}
	c.to.Archive, c.to.Node = run.File, n.ID.NodeID
	if err := n.Store.TrimJournal(shard, c.to.offset, c.to.Note()); err != nil {
		return nil, false, problem.Internal(err)
	}
	if err := n.trimmed(ctx, shard, c.to.offset); err != nil {
		return nil, false, err
	}
	n.DiskUse.Changed()
	n.Cfg.Logger.Info("audit records left the journal", "layer", "L7", "shard", shard, "first", run.First, "last", run.Last, "archive", run.File)
	return run, true, nil
}

// trimmed waits for the state checkpoint that says so.
func (n *Audit) trimmed(ctx context.Context, shard uint32, offset int64) error {
	for {
		if start, _ := n.Store.JournalFloor(shard); start >= offset {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-n.Ctx.Done():
			return n.Ctx.Err()
		case <-time.After(lease.DeskInterval):
		}
	}
}

// ended keeps how archiving a shard ended, for the doctor.
func (a *archiver) ended(shard uint32, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if delete(a.mu.failed, shard); err != nil {
		a.mu.failed[shard] = err
	}
}

// CheckArchive: do records whose time is over leave the journals?
func (n *Audit) CheckArchive(add route.AddCheck) {
	n.archives.mu.Lock()
	defer n.archives.mu.Unlock()
	for _, shard := range slices.Sorted(maps.Keys(n.archives.mu.failed)) {
		add(7, "archive", "warn", "the records stay in the journal meanwhile; look at the archive directory and its disk: quorate ledger archive tries again",
			"shard %d: records whose time is over are not archived: %v", shard, n.archives.mu.failed[shard])
		return
	}
	policy := n.recordPolicy()
	if policy.name == "" {
		add(7, "archive", "ok", "", "audit records live for ever (quorate ledger retention --records sets how long)")
		return
	}
	add(7, "archive", "ok", "", "audit records whose time is over are archived in %s", n.Cfg.ArchiveDir)
}

func (a *archiver) waits(shard uint32, policy string, now int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	w, ok := a.mu.until[shard]
	return ok && w.policy == policy && now < w.millis
}

// findCut finds how much of a journal may go; nil: nothing. It ends the journal's last file
// if the time of its first records is over, so that the file can go later. Records that a
// crash left in an archive go first.
func (n *Audit) findCut(ctx context.Context, shard uint32, from floor, written uint64, policy *recordPolicy, now int64) (*cut, error) {
	starts := n.Store.JournalFiles(shard)
	last := starts[len(starts)-1]
	at, wait := cut{to: from, drop: true}, int64(ledger.MaxRetentionMillis)+now
	at.to.tree = from.tree.Clone()
	var best *cut
	i, _ := slices.BinarySearch(starts, from.offset+1)
	bad, err := n.walkShard(ctx, shard, from.place, func(r *ledger.Record, body []byte, next place) bool {
		millis, ok, drop := policy.over(r)
		if !ok || millis > now {
			if ok {
				wait = millis
			}
			return false
		}
		at.to.place, at.drop = next, at.drop && drop
		at.to.tree.Append(proof.Leaf(body))
		for i < len(starts) && starts[i] < next.offset { // not the beginning of a record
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
	if (best == nil || best.to.Records != written) && at.to.offset > last { // some of the last file: it ends here
		if err := n.Store.CutJournal(shard); err != nil {
			return nil, problem.Internal(err)
		}
		if again := n.Store.JournalFiles(shard); again[len(again)-1] == at.to.offset {
			best = n.cutAt(&at)
		}
	}
	if best == nil {
		n.archives.mu.Lock()
		n.archives.mu.until[shard] = recordsWait{policy.name, wait}
		n.archives.mu.Unlock()
	}
	return best, nil
}

// writtenFrom finds the archive that begins with the record first, and returns its last
// record; 0: there is none.
func (n *Audit) writtenFrom(shard uint32, first uint64) (last uint64, err error) {
	err = n.Trails.Fs.Walk(n.Cfg.ArchiveDir, func(path string, _ int64) {
		var s uint32
		var f, l uint64
		name := filepath.Base(path)
		if k, _ := fmt.Sscanf(name, "%d-%d-%d", &s, &f, &l); k == 3 && s == shard && f == first && trail.ArchiveName(s, f, l) == name {
			last = max(last, l)
		}
	})
	if err != nil {
		err = archiveError(err)
	}
	return last, err
}

func (n *Audit) cutAt(at *cut) *cut {
	c := &cut{to: floor{place: at.to.place, tree: at.to.tree.Clone()}, drop: at.drop}
	c.to.Floor = trail.NewFloor(c.to.head, c.to.tree)
	return c
}

// writeArchive writes the records between two floors to a file with a
// checkpoint that most nodes signed, unless it is there and verifies.
func (n *Audit) writeArchive(ctx context.Context, shard uint32, from, to floor, l *trail.Log) (string, error) {
	name := trail.ArchiveName(shard, from.Records+1, to.Records)
	path := filepath.Join(n.Cfg.ArchiveDir, name)
	if there, err := n.Trails.Fs.Exists(path); err != nil {
		return "", problem.Internal(err)
	} else if there {
		rep, err := trail.VerifyArchive(n.Trails.Fs, path)
		if err == nil && (rep.Cluster != hex.EncodeToString(n.ID.ClusterID[:]) || rep.Records != to.Records-from.Records) {
			err = fmt.Errorf("%s: %w: it is of other records", path, trail.ErrArchive)
		}
		return name, archiveError(err)
	}
	signed, c, err := n.checkpointParsed(ctx)
	if err != nil {
		return "", err
	}
	head, _ := c.Head(shard)
	if head.Size < to.Records {
		return "", problem.NotThereYet("shard %d: the checkpoint has %d records, %d are to be archived", shard, head.Size, to.Records)
	}
	var links tlog.TreeProof
	if to.Records < head.Size {
		if links, err = tlog.ProveTree(int64(head.Size), int64(to.Records), l); err != nil {
			return "", problem.Internal(err)
		}
	}
	if err := n.stepped("signed"); err != nil {
		return "", err
	}
	keys, err := n.AuditKeys(ctx)
	if err != nil {
		return "", err
	}
	x := trail.Archive{FS: n.Trails.Fs, Path: path, Signed: signed, Keys: keys,
		Header: proof.NewArchiveHeader(&c, &from.tree, to.Records, head, links),
		Each: func(fn func([]byte, *ledger.Record) error) error {
			return n.eachRecord(ctx, shard, from, to.Records, fn)
		}}
	return name, archiveError(x.Write())
}

func (n *Audit) eachRecord(ctx context.Context, shard uint32, from floor, last uint64, fn func([]byte, *ledger.Record) error) error {
	var fnErr error
	seq := from.Records
	bad, err := n.walkShard(ctx, shard, from.place, func(r *ledger.Record, body []byte, _ place) bool {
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
	return problem.NotArchived(err)
}
