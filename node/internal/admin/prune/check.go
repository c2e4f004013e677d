package prune

import (
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// Limits of the forecast.
const (
	warnDays         = 30
	minForecastBytes = 1 << 20 // of audit data; less says nothing about the rate
)

const pruneHint = "start the nodes with --disk-policy prune to delete the oldest finished tasks and audit records as needed, or raise --disk-budget"

// erasureLimit is the time within which a node removes erased text from its files.
const erasureLimit = 10 * time.Minute

// checkErasure reports erased text that may still be in this node's files.
func (s *Service) checkErasure(add route.AddCheck) {
	switch age, pending := s.r.Store.PurgePending(); {
	case age > erasureLimit:
		add(route.LayerGovernance, "erasure", route.CheckWarn, "let the running backup or snapshot transfer finish, free disk space, or repair damaged data; the node's log has any error",
			"erased text may still be in this node's files after %s", age.Round(time.Second))
	case pending:
		add(route.LayerGovernance, "erasure", route.CheckOK, "", "this node is removing erased or replaced data from its files")
	}
}

// earlyDeletionWarning is how long an early deletion is reported as a warning.
const earlyDeletionWarning = 24 * time.Hour

// checkEarlyDeletions reports the tasks in this node's replicas that lost data before their retention ended.
func (s *Service) checkEarlyDeletions(add route.AddCheck) {
	var sum task.EarlyDeletions
	s.eachShard(func(t *task.Tasks) {
		x, err := t.EarlyDeletions()
		if err != nil {
			add(route.LayerCoordination, "early_deletion", route.CheckWarn, "check this node's log and storage device", "cannot read the count of pruned tasks: %v", err)
		}
		sum.Pruned, sum.Trimmed, sum.LastMillis = sum.Pruned+x.Pruned, sum.Trimmed+x.Trimmed, max(sum.LastMillis, x.LastMillis)
	})
	if sum.LastMillis == 0 {
		return
	}
	status, hint := route.CheckOK, ""
	age := time.Duration(max(s.r.LedgerMillis()-sum.LastMillis, 0)) * time.Millisecond
	if age < earlyDeletionWarning {
		status, hint = route.CheckWarn, "raise --disk-budget, free disk space, or set a retention that fits with `quorate ledger retention --tasks DURATION --keys DURATION`; a task stays as long as its key, and an expired key no longer prevents a repeat"
	}
	add(route.LayerCoordination, "early_deletion", status, hint, "for lack of disk space, %d finished tasks were pruned and %d lost their inputs and step values, most recently %s ago",
		sum.Pruned, sum.Trimmed, age.Round(time.Second))
}

// checkHeadroom reports that admitted tasks are blocked, and which data takes the space.
func (s *Service) checkHeadroom(add route.AddCheck) {
	if s.r.Store.Space().Level < raftstore.SpaceExhausted || !s.r.CannotTrim.Load() {
		return
	}
	e := s.r.DiskExhausted()
	_, backlog := s.r.Backlogs()
	add(route.LayerCoordination, "headroom", route.CheckFail, e.Hint, "%s; %d unfinished tasks have %d MiB of input, and wait if a shard's leader is this full", e.Detail, s.unfinishedTasks(), backlog.Bytes>>20)
}

// Check reports whether this node will run out of disk space, and whether an erasure is overdue.
func (s *Service) Check(_ context.Context, add route.AddCheck) {
	s.checkErasure(add)
	s.checkEarlyDeletions(add)
	s.checkHeadroom(add)
	space, disk := s.r.Store.Space(), s.r.Store.DiskHealth()
	switch {
	case s.r.Cfg.PruneDisk:
		s.checkPruning(space, add)
	case disk.BudgetBytes == 0:
	case space.Level >= raftstore.SpaceTight && disk.FreeBytes >= 0 && disk.FreeBytes-disk.ReserveBytes < disk.BudgetBytes*7/8-disk.UsedBytes:
		add(route.LayerCoordination, "disk_policy", route.CheckWarn, "free space on the data directory's file system", "the file system is running out of space before the disk budget: %d MiB are free", disk.FreeBytes>>20)
	case space.Level >= raftstore.SpaceTight:
		add(route.LayerCoordination, "disk_policy", route.CheckWarn, pruneHint, "the disk budget is running out: this node rejects new tasks after %d more MiB", max(space.RoomBytes, 0)>>20)
	default:
		if days, known := s.daysLeft(space); known && days < warnDays {
			add(route.LayerCoordination, "disk_policy", route.CheckWarn, pruneHint, "at their rate so far, audit records use up this node's disk budget in %.1f days", days)
			return
		}
		add(route.LayerCoordination, "disk_policy", route.CheckOK, "", "refuse: audit data keeps growing, and new tasks are rejected once it fills the budget; --disk-policy prune deletes the oldest instead")
	}
}

func (s *Service) checkPruning(space raftstore.Space, add route.AddCheck) {
	retained := false
	s.r.Control.View(func(c *control.Control) {
		for _, x := range c.RecordRetentions() {
			retained = retained || !x.Drop
		}
	})
	switch {
	case s.r.CannotPrune.Load() && space.Level >= raftstore.SpaceLow:
		add(route.LayerCoordination, "disk_policy", route.CheckWarn, "let waiting tasks finish or cancel them, shorten the retention of keys, free disk space, or raise --disk-budget",
			"prune: nothing more can be deleted; unfinished tasks, idempotency keys or other programs use the space, or a majority of the nodes has enough")
	case s.r.FormatOf(spec.ControlShard) < ledger.Format4:
		add(route.LayerCoordination, "disk_policy", route.CheckWarn, "finish the upgrade", "prune: until ledger format 4, a pruned task loses its idempotency key unless it is exactly_once")
	case retained && audit.Inside(s.r.Cfg.DataDir, s.r.Cfg.ArchiveDir):
		add(route.LayerCoordination, "disk_policy", route.CheckWarn, "set --archive-dir to a directory on another disk, so that records are archived there before they are pruned",
			"prune: a retention for audit records is set, but this node deletes them and their archives earlier if it needs the space")
	default:
		add(route.LayerCoordination, "disk_policy", route.CheckOK, "", "prune: the oldest finished tasks and audit records are deleted when their space is needed")
	}
}

// daysLeft extrapolates the growth of the audit records in the local journals.
func (s *Service) daysLeft(space raftstore.Space) (days float64, known bool) {
	var bytes int64
	var perDay float64
	for _, st := range s.r.Store.Status() {
		hashes, index := s.audit.MerkleLogs.Bytes(st.Shard)
		if oldest := s.audit.OldestMillis(st.Shard); oldest > 0 && st.JournalStart == 0 { // a trimmed journal does not keep growing
			size, age := st.JournalBytes+hashes+index, time.Duration(s.r.LedgerMillis()-oldest)*time.Millisecond
			bytes, perDay = bytes+size, perDay+float64(size)*24/max(age, time.Minute).Hours()
		}
	}
	if bytes < minForecastBytes {
		return 0, false
	}
	return float64(space.RoomBytes) / perDay, true
}
