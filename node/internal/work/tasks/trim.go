package tasks

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Trimmer deletes the inputs and step values of completed tasks; see [task.Trim]. It is not safe for concurrent use.
type Trimmer struct {
	n    *Tasks
	from map[uint32]ledger.TaskID // where each shard's scan continues
}

// NewTrimmer returns a Trimmer that starts with the oldest tasks.
func (n *Tasks) NewTrimmer() *Trimmer { return &Trimmer{n, map[uint32]ledger.TaskID{}} }

// Trim deletes about need uncompressed bytes of a shard that has a local replica. It examines a bounded number of
// tasks, and the next call continues after them.
func (x *Trimmer) Trim(shard uint32, need int64) (freed int64, err error) {
	m := x.n.TaskShard(shard)
	if m == nil || x.n.FormatOf(shard) < ledger.Format4 {
		return 0, nil
	}
	ancestors := x.n.retentionPolicy().ancestors
	for pages, more := 0, true; more && freed < need && pages < retentionIdlePages; pages++ {
		q := task.Query{Peek: true, After: x.from[shard], Limit: retentionPage, States: []ledger.State{ledger.StateCompleted}}
		var page task.Page
		m.View(func(t *task.Tasks) { page, err = t.Scan(q) })
		if err != nil {
			return freed, err
		}
		limitSteps(&page)
		page.Tasks = slices.DeleteFunc(page.Tasks, ancestors.mayUndo)
		if c, bytes := trimCommand(&page, need-freed); bytes > 0 {
			if err := x.n.Do(x.n.Ctx, shard, []ledger.Command{c})[0].Err; err != nil {
				return freed, err
			}
			freed += bytes
			x.n.awaitCheckpointStart(m)
		}
		x.from[shard], more = page.Next, page.More
		if !more {
			delete(x.from, shard)
		}
	}
	if freed > 0 {
		err = x.n.WaitCaughtUp(x.n.Ctx, shard) // or the next measurement would miss the deletions
	}
	return freed, err
}

// trimCommand selects tasks from a page, and ends the page at the one that reaches need.
func trimCommand(page *task.Page, need int64) (c *task.Trim, bytes int64) {
	c = new(task.Trim)
	for _, t := range page.Tasks {
		if t.TrimBytes() == 0 {
			continue
		}
		if x, ok := withFingerprint(t); ok {
			c.Effects, c.BeforeMillis = append(c.Effects, x), max(c.BeforeMillis, t.CompletedMillis+1)
			bytes += t.TrimBytes()
		}
		if bytes >= need {
			page.Next, page.More = t.ID, true
			break
		}
	}
	return c, bytes
}
