package repair

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/raftstore"
)

// Loss describes the data that a copy of a shard lacks. It has the fields of node.RestoredDamage, which explains them.
type Loss struct {
	Shard       uint32   `json:"shard"`
	LostEntries bool     `json:"lost_log_entries,omitempty"`
	Tables      []string `json:"tables,omitempty"`
	LostCount   uint64   `json:"lost_task_count,omitempty"`
	Lost        []string `json:"lost_tasks,omitempty"`
	Incomplete  []string `json:"incomplete_tasks,omitempty"`
	Suspected   []string `json:"suspected_tasks,omitempty"`
	LostRecords uint64   `json:"lost_audit_records,omitempty"`

	IncompleteKeys []string          `json:"incomplete_keys,omitempty"`
	LostRows       map[string]uint64 `json:"lost_rows,omitempty"`
}

// DescribeLostRows returns a phrase for LostRows, or "" if it is empty.
func (x *Loss) DescribeLostRows() string {
	const states = "key_state"
	var parts []string
	if n := x.LostRows[states]; n > 0 {
		parts = append(parts, fmt.Sprintf("the state of %d keys", n))
	}
	for _, kind := range slices.Sorted(maps.Keys(x.LostRows)) {
		if kind != states {
			parts = append(parts, fmt.Sprintf("%d rows of kind %s", x.LostRows[kind], kind))
		}
	}
	return strings.Join(parts, ", ")
}

// Patched is the result of [Patch].
type Patched struct {
	Loss
	Marks     [][16]byte // see [task.CheckpointRepair.Marks]
	LacksKeys bool       // no row has the idempotency key of some lost task
}

// Patch makes a damaged copy of a shard consistent.
func Patch(ctx context.Context, fs files.FS, shard uint32, c *raftstore.ShardCopy) (Patched, error) {
	p := Patched{Loss: Loss{Shard: shard, LostEntries: c.LostEntries, Tables: c.Tables}}
	if c.LostJournal {
		head, err := task.CheckpointHead(shard, c.Meta())
		if err != nil {
			return p, err
		}
		floor := merkle.LostFloor(fs, filepath.Join(c.Dir, "audit"), shard, head)
		c.SetFloorNote(floor.Note())
		p.LostRecords = head.Seq
	}
	if !c.LostRows || shard == ledger.ControlShard {
		return p, nil
	}
	fix, err := task.RepairCheckpoint(shard, c.Meta(), c.Unreadable, c.RemainingRows)
	if err == nil && fix.LacksKeys() {
		p.LacksKeys = true
		err = c.ReadJournal(ctx, VerifiedJournal(shard, new(ledger.Head), fix.AddRecord))
		fix.EndRecords()
	}
	if err != nil {
		return p, err
	}
	c.Patch(fix.Meta, fix.Rows)
	p.Marks = fix.Marks()
	p.LostCount = max(fix.LostCount, uint64(len(fix.Lost)))
	p.LostRows = fix.LostRows
	p.Lost = idStrings(fix.Lost)
	p.Suspected = idStrings(fix.Suspected)
	p.Incomplete = idStrings(fix.Incomplete)
	for _, k := range fix.IncompleteKeys {
		p.IncompleteKeys = append(p.IncompleteKeys, k.Fleet+" "+k.Capability+" "+k.Key)
	}
	return p, nil
}

func idStrings(ids []ledger.TaskID) (list []string) {
	for _, id := range ids {
		list = append(list, id.String())
	}
	return list
}

// VerifiedJournal verifies a shard's audit chain, advances head, and passes each record to visit.
func VerifiedJournal(shard uint32, head *ledger.Head, visit func(*ledger.Record)) raftstore.JournalSight {
	return raftstore.JournalSight{
		Floor: func(note []byte) (err error) {
			_, *head, _, err = merkle.ReadFloor(shard, note)
			return err
		},
		Record: func(b []byte) error {
			next, record, _, err := ledger.VerifyChain(shard, *head, b)
			if err == nil {
				*head = next
				visit(record)
			}
			return err
		},
	}
}
