package node

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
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
}

// maxWarnedTasks limits the task IDs in one warning.
const maxWarnedTasks = 50

// repairCopy makes a damaged copy consistent, and reports what it has lost.
func (r *restore) repairCopy(shard uint32, c *raftstore.ShardCopy) error {
	if !c.LostEntries && !c.LostRows {
		return nil
	}
	d := RestoredDamage{Shard: shard, LostEntries: c.LostEntries, Tables: c.Tables}
	if c.LostEntries {
		r.warn(fmt.Sprintf("shard %d: writes after index %d are unreadable, if there were any", shard, c.Last))
	}
	if c.LostRows {
		r.warn(fmt.Sprintf("shard %d: rows are unreadable in %s", shard, strings.Join(c.Tables, ", ")))
	}
	if c.LostRows && shard == spec.ControlShard {
		r.warn("the control shard may have lost tokens, fleets, rules or budgets: review quorate export, or apply your configuration again, before you start agents")
	} else if c.LostRows {
		fix, err := ledger.RepairCheckpoint(shard, c.Meta(), c.Unreadable, c.RemainingRows)
		if err != nil {
			return err
		}
		rows := make([]raftstore.KV, len(fix.Rows))
		for i, row := range fix.Rows {
			rows[i] = raftstore.KV{Key: row.Key, Value: row.Value}
		}
		c.Patch(fix.Meta, rows)
		d.LostCount = max(fix.LostCount, uint64(len(fix.Lost)))
		d.Lost = r.warnTasks(shard, "that are lost", d.LostCount, fix.Lost)
		d.Incomplete = r.warnTasks(shard, "that lost an input, a result, a file or a finished step", uint64(len(fix.Incomplete)), fix.Incomplete)
	}
	r.out.Survivor.Damaged = append(r.out.Survivor.Damaged, d)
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
