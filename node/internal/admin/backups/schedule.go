package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/spec"
)

// Defaults and limits of a [Schedule].
const (
	DefaultInterval = 24 * time.Hour
	DefaultKeep     = 7
	MinInterval     = time.Second
)

// Timings of the scheduler.
const (
	lookEvery  = 10 * time.Second // for a changed clock; reads no file
	startGrace = time.Minute      // a node that has just started waits this long for a quorum
	minRetry   = 10 * time.Second // doubles after each failure, up to maxRetry or the interval
	maxRetry   = time.Hour
	clockSlack = time.Minute // a backup from further in the future was taken under a wrong clock
)

// spaceCheckBytes is the amount of data between two checks of the free disk space.
const spaceCheckBytes = 1 << 20

// Schedule configures a node's scheduled backups. The zero value takes none.
type Schedule struct {
	Dir          string
	Interval     time.Duration
	Keep         int
	ReserveBytes int64 // free space to leave if Dir is on the data directory's disk
}

// scheduler is the state of the schedule's goroutine.
type scheduler struct {
	*Service
	dir     *directory
	started time.Time     // on the monotonic clock, like next
	next    time.Time     // when to look at the directory
	newest  time.Time     // ledger time of the newest backup; zero if unknown or after a failure
	retry   time.Duration // the current backoff
	pending []outcome     // not recorded yet: at most a success and a failure
}

func newScheduler(s *Service) *scheduler {
	return &scheduler{Service: s, started: s.Cfg.Now(),
		dir: &directory{path: s.schedule.Dir, cluster: s.ID.Cluster, clusterID: s.ID.ClusterID.String(), log: s.Cfg.Logger, checked: map[string]checkedFile{}}}
}

// remaining returns the time until the backup after one that is age old.
func remaining(age, interval time.Duration) time.Duration {
	if age < -clockSlack {
		return 0
	}
	return min(max(interval-age, 0), interval)
}

func (s *scheduler) run() {
	for s.Ctx.Err() == nil {
		// Ledger time covers a suspended host, and the monotonic clock a ledger time that lags.
		if !s.Cfg.Now().Before(s.next) || !s.newest.IsZero() && remaining(s.now().Sub(s.newest), s.schedule.Interval) == 0 {
			wait := s.step()
			s.next = s.Cfg.Now().Add(wait)
		}
		for len(s.pending) > 0 && s.store(s.Ctx, s.pending[0], s.actor()) == nil {
			s.pending = s.pending[1:]
		}
		route.Sleep(s.Ctx, min(s.next.Sub(s.Cfg.Now()), lookEvery))
	}
}

func (s *scheduler) actor() string { return "schedule on " + s.ID.NodeID }

// step takes a backup if one is due, and returns the time until the next step.
func (s *scheduler) step() time.Duration {
	began := s.now()
	wait, err := s.attempt()
	if err == nil {
		s.retry = 0
		s.failure.Store(nil)
		return wait
	}
	s.newest = time.Time{}
	if errors.Is(err, errBusy) || s.Ctx.Err() != nil {
		return MinInterval
	}
	s.failure.Store(new(cut(err.Error())))
	s.report(api.BackupReport{StartedAt: began, File: s.dir.path, Error: err.Error()})
	s.retry = min(max(2*s.retry, minRetry), maxRetry, s.schedule.Interval)
	return s.retry
}

// report logs an outcome and queues it for the control shard, in place of an older one of its kind.
func (s *scheduler) report(r api.BackupReport) {
	o := s.note(outcome{BackupReport: r, Node: s.ID.NodeID, Interval: s.schedule.Interval}, s.actor())
	var kept []outcome
	for _, old := range s.pending {
		if (old.Error == "") != (o.Error == "") {
			kept = append(kept, old)
		}
	}
	s.pending = append(kept, o)
}

// errBusy postpones a backup without counting as a failure.
var errBusy = errors.New("not ready for a backup")

func (s *scheduler) attempt() (wait time.Duration, err error) {
	if s.Cfg.Now().Sub(s.started) < startGrace {
		ctx, cancel := context.WithTimeout(s.Ctx, lookEvery)
		defer cancel()
		if s.WaitCaughtUp(ctx, spec.ControlShard) != nil {
			return 0, errBusy
		}
	}
	if fleet.ClusterPaused(s.Router) {
		return 0, errBusy
	}
	defer s.inheritOwner(s.dir.lockPath())()
	disk := files.FS{}
	if err := disk.MkdirAll(s.dir.path); err != nil {
		return 0, err
	}
	lock, err := disk.Lock(s.dir.lockPath())
	if errors.Is(err, files.ErrLocked) {
		return 0, errBusy
	} else if err != nil {
		return 0, err
	}
	defer lock.Close()
	list, err := s.dir.list()
	if err != nil {
		return 0, err
	}
	known := s.newest
	if taken, found := s.dir.newest(s.Ctx, list); found && !taken.Equal(known) { // else run has found it due
		if wait := remaining(s.now().Sub(taken), s.schedule.Interval); wait > 0 {
			s.newest = taken
			return wait, nil
		}
	}
	s.dir.removePartial(list)
	began, seq := s.Cfg.Now(), uint64(1)
	if len(list) > 0 {
		seq = list[0].seq + 1
	}
	m, err := s.take(seq)
	if err != nil {
		return 0, err
	}
	if err := s.dir.prune(s.Ctx, list, s.schedule.Keep-1, m.OmitsPayloads); err != nil {
		return 0, fmt.Errorf("the backup is complete, but an old one cannot be deleted: %w", err)
	}
	return s.schedule.Interval - s.Cfg.Now().Sub(began), nil
}

// inheritOwner is like [files.InheritOwner], but logs a failure.
func (s *scheduler) inheritOwner(path string) func() {
	apply := files.InheritOwner(path)
	return func() {
		if err := apply(); err != nil {
			s.Cfg.Logger.Warn("a backup file still belongs to root", "layer", "L5", "error", err)
		}
	}
}

// take writes a backup and verifies the file.
func (s *scheduler) take(seq uint64) (backup.Manifest, error) {
	now := s.now()
	defer s.inheritOwner(s.dir.pathOf(now, seq))()
	path, m, err := backup.Write(s.Ctx, localSource{s.Service, s.Service, s.Store.IncompleteSnapshots()}, s.dir.pathOf(now, seq), now)
	if err != nil {
		return m, err
	}
	if _, err := s.dir.verify(s.Ctx, path); err != nil {
		return m, errors.Join(err, os.Remove(path))
	}
	s.newest = m.Time
	s.report(api.BackupReport{StartedAt: now, File: path, Bytes: m.Size()})
	return m, nil
}

// localSource is a backup.Source that needs no API connection.
type localSource struct {
	backup.Cutter
	s          *Service
	incomplete uint64 // the store's count of incomplete snapshots before the backup
}

// OmittedPayloads returns the value for backup.Manifest.OmitsPayloads.
func (l localSource) OmittedPayloads() bool { return l.s.Store.IncompleteSnapshots() != l.incomplete }

// Cluster implements backup.Source.
func (l localSource) Cluster(ctx context.Context) (api.Cluster, error) { return l.s.node.Cluster(ctx) }

// Backup implements backup.Source.
func (l localSource) Backup(ctx context.Context, shard uint32) (io.ReadCloser, error) {
	if err := l.s.checkSpace(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	body := &shardReader{PipeReader: r, s: l.s, cancel: cancel}
	body.writer.Go(func() {
		w.CloseWithError(contain.Call(l.s.Cfg.Logger, "backup", func() error { return l.s.Shard(ctx, shard, w) }))
	})
	return body, nil
}

// shardReader reads a shard's snapshot while there is space for it.
type shardReader struct {
	*io.PipeReader
	s         *Service
	cancel    context.CancelFunc
	writer    sync.WaitGroup
	unchecked int
}

func (r *shardReader) Read(p []byte) (int, error) {
	if r.unchecked >= spaceCheckBytes {
		if err := r.s.checkSpace(); err != nil {
			return 0, err
		}
		r.unchecked = 0
	}
	n, err := r.PipeReader.Read(p)
	r.unchecked += n
	return n, err
}

// Close implements io.Closer. It waits for the writing goroutine.
func (r *shardReader) Close() error {
	defer r.writer.Wait()
	r.cancel()
	return r.PipeReader.Close()
}

// checkSpace returns an error if more backup data would make this node reject tasks. Two directories
// count as being on one disk if their file systems have the same size.
func (s *Service) checkSpace() error {
	there, err := vfs.Default.GetDiskUsage(s.schedule.Dir)
	if err != nil || s.Cfg.FS != vfs.Default || s.schedule.ReserveBytes <= 0 {
		return nil //nolint:nilerr // a full disk fails the write
	}
	here, err := vfs.Default.GetDiskUsage(s.Cfg.DataDir)
	if err == nil && here.TotalBytes == there.TotalBytes && there.AvailBytes < uint64(s.schedule.ReserveBytes)+2*spaceCheckBytes {
		return fmt.Errorf("no space: %s shares the data directory's disk, which has %d MiB free and a reserve of %d MiB; free up space, or move --backup-dir",
			s.schedule.Dir, there.AvailBytes>>20, s.schedule.ReserveBytes>>20)
	}
	return nil
}
