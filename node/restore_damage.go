package node

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// RestoredDamage describes the data of a shard that no survivor has intact.
type RestoredDamage struct {
	Shard       uint32   `json:"shard"`
	LostEntries bool     `json:"lost_log_entries,omitempty"` // writes after the shard's last index may be lost
	Tables      []string `json:"tables,omitempty"`           // files with unreadable rows
	LostCount   uint64   `json:"lost_task_count,omitempty"`
	Lost        []string `json:"lost_tasks,omitempty"`       // those of the lost tasks whose IDs are known
	Incomplete  []string `json:"incomplete_tasks,omitempty"` // tasks that lost an input, a result, a file or a finished step
	// Suspected lists the effects and workflows that are either lost or were evicted. It is set if Lost is incomplete.
	Suspected   []string `json:"suspected_tasks,omitempty"`
	LostRecords uint64   `json:"lost_audit_records,omitempty"` // the audit log continues after this many records
}

// maxWarnedTasks limits the task IDs in one warning.
const maxWarnedTasks = 50

// repairCopy makes a damaged copy consistent, and reports what it has lost.
func (r *restore) repairCopy(ctx context.Context, shard uint32, c *raftstore.ShardCopy) error {
	if !c.LostEntries && !c.LostRows && !c.LostJournal {
		return nil
	}
	d := RestoredDamage{Shard: shard, LostEntries: c.LostEntries, Tables: c.Tables}
	if c.LostEntries {
		r.warn(fmt.Sprintf("shard %d: writes after index %d are unreadable, if there were any", shard, c.Last))
	}
	if c.LostJournal {
		head, err := ledger.CheckpointHead(shard, c.Meta())
		if err != nil {
			return err
		}
		floor := merkle.LostFloor(files.FS{}, filepath.Join(c.Dir, "audit"), shard, head)
		c.SetFloorNote(floor.Note())
		d.LostRecords = head.Seq
		r.warn(fmt.Sprintf("shard %d: the audit journal is damaged, so its first %d records are left out; keep %s as evidence", shard, head.Seq, c.Dir))
	}
	if c.LostRows {
		r.warn(fmt.Sprintf("shard %d: rows are unreadable in %s", shard, strings.Join(c.Tables, ", ")))
	}
	if c.LostRows && shard == spec.ControlShard {
		r.warn("the control shard may have lost tokens, fleets, rules or budgets: review quorate export, or apply your configuration again, before you start agents")
	} else if c.LostRows {
		if err := r.repairTasks(ctx, c, &d); err != nil {
			return err
		}
	}
	r.out.Survivor.Damaged = append(r.out.Survivor.Damaged, d)
	return nil
}

// repairTasks patches a task shard that has lost rows, and adds the affected tasks to d.
func (r *restore) repairTasks(ctx context.Context, c *raftstore.ShardCopy, d *RestoredDamage) error {
	fix, err := ledger.RepairCheckpoint(d.Shard, c.Meta(), c.Unreadable, c.RemainingRows)
	if err == nil && fix.LacksKeys() {
		var head ledger.Head
		err = c.ReadJournal(ctx, verifiedJournal(d.Shard, &head, fix.AddRecord))
		fix.EndRecords()
		r.warn(fmt.Sprintf("shard %d: idempotency keys may be lost; for a day, effects that could repeat a lost one are verified first", d.Shard))
	}
	if err != nil {
		return err
	}
	r.fence.LostKeys = append(r.fence.LostKeys, fix.Marks()...) // such a key may now have another owner
	c.Patch(fix.Meta, fix.Rows)
	d.LostCount = max(fix.LostCount, uint64(len(fix.Lost)))
	d.Lost = r.warnTasks(d.Shard, "that are lost", d.LostCount, fix.Lost)
	d.Suspected = r.warnTasks(d.Shard, "with effects or steps that only the audit log still knows", uint64(len(fix.Suspected)), fix.Suspected)
	d.Incomplete = r.warnTasks(d.Shard, "that lost an input, a result, a file or a finished step", uint64(len(fix.Incomplete)), fix.Incomplete)
	return nil
}

// warnTasks warns about count tasks, of which some are known, and returns the known IDs as text.
func (r *restore) warnTasks(shard uint32, what string, count uint64, known []ledger.TaskID) (ids []string) {
	for _, id := range known {
		ids = append(ids, id.String())
	}
	if count == 0 {
		return nil
	}
	text := fmt.Sprintf("shard %d: tasks %s: %d", shard, what, count)
	if len(ids) > 0 {
		text += ", including " + strings.Join(ids[:min(len(ids), maxWarnedTasks)], ", ")
	}
	r.warn(text)
	return ids
}
