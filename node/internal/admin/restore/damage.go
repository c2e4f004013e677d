package restore

import (
	"context"
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/files"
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
	// IncompleteKeys lists the keys of workflows that lost their state or an unread message, as "fleet capability key".
	IncompleteKeys []string `json:"incomplete_keys,omitempty"`
	// LostRows counts other lost data, such as the states of keys, by the kinds in docs/reference/stored-kinds.md.
	LostRows map[string]uint64 `json:"lost_rows,omitempty"`
}

// maxWarnedTasks limits the task IDs in one warning.
const maxWarnedTasks = 50

// repairCopy makes a damaged copy consistent, and reports what it has lost.
func (r *restore) repairCopy(ctx context.Context, shard uint32, c *raftstore.ShardCopy) error {
	if !c.LostEntries && !c.LostRows && !c.LostJournal {
		return nil
	}
	p, err := repair.Patch(ctx, files.FS{}, shard, c)
	if err != nil {
		return err
	}
	if c.LostEntries {
		r.warn(fmt.Sprintf("shard %d: writes after index %d are unreadable, if there were any", shard, c.Last))
	}
	if c.LostJournal {
		r.warn(fmt.Sprintf("shard %d: the audit journal is damaged, so its first %d records are left out; keep %s as evidence", shard, p.LostRecords, c.Dir))
	}
	if c.LostRows {
		r.warn(fmt.Sprintf("shard %d: rows are unreadable in %s", shard, strings.Join(c.Tables, ", ")))
	}
	if c.LostRows && shard == spec.ControlShard {
		r.warn("the control shard may have lost tokens, fleets, rules or budgets: review quorate export, or apply your configuration again, before you start agents")
	}
	if p.LacksKeys {
		r.warn(fmt.Sprintf("shard %d: idempotency keys may be lost; for a day, effects that could repeat a lost one are verified first", shard))
	}
	r.warnTasks(shard, "that are lost", p.LostCount, p.Lost)
	r.warnTasks(shard, "with effects or steps that only the audit log still knows", uint64(len(p.Suspected)), p.Suspected)
	r.warnTasks(shard, "that lost an input, a result, a file or a finished step", uint64(len(p.Incomplete)), p.Incomplete)
	if lost := p.DescribeLostRows(); lost != "" {
		r.warn(fmt.Sprintf("shard %d lost %s", shard, lost))
	}
	if n := len(p.IncompleteKeys); n > 0 {
		r.warn(fmt.Sprintf("shard %d: keys that lost their state or an unread message: %d, including %q", shard, n, p.IncompleteKeys[:min(n, maxWarnedTasks)]))
	}
	r.fence.LostKeys = append(r.fence.LostKeys, p.Marks...) // such a key may now have another owner
	r.out.Survivor.Damaged = append(r.out.Survivor.Damaged, RestoredDamage(p.Loss))
	return nil
}

// warnTasks warns about count tasks, of which some are known.
func (r *restore) warnTasks(shard uint32, what string, count uint64, ids []string) {
	if count == 0 {
		return
	}
	text := fmt.Sprintf("shard %d: tasks %s: %d", shard, what, count)
	if len(ids) > 0 {
		text += ", including " + strings.Join(ids[:min(len(ids), maxWarnedTasks)], ", ")
	}
	r.warn(text)
}
