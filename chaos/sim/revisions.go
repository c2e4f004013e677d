package sim

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// runRevision is the revision that a run has had since a log index.
type runRevision struct {
	task     ledger.TaskID
	revision uint32
	index    uint64
}

// recordRevision checks an accepted command of a holder: the first one decides the run's revision, and a later offer
// gets that revision.
func (c *checker) recordRevision(w *checkedMachine, index uint64, command ledger.Command, o ledger.Outcome) {
	run := runRevision{task: o.ID, index: index}
	switch x := command.(type) {
	case *task.SetRevision:
		run.revision = x.Revision
	case *task.SaveSteps, *task.FilePart:
	default:
		return
	}
	isOffer := run.revision > 0
	t := c.shards[w.shard]
	if i := slices.IndexFunc(t.revisions, func(r runRevision) bool { return r.task == run.task }); i >= 0 {
		run = t.revisions[i]
	} else {
		t.revisions = append(t.revisions, run)
	}
	if isOffer && o.Detail != fmt.Sprint(run.revision) {
		c.s.failf("shard %d index %d: task %s was given revision %s, want %d", w.shard, index, run.task, o.Detail, run.revision)
	}
}

// checkRevisions checks that a replica has the revision of every run that had begun at an index.
func (c *checker) checkRevisions(w *checkedMachine, index uint64) {
	store := w.taskShard()
	for _, want := range c.shards[w.shard].revisions {
		if store == nil || want.index > index {
			break
		}
		c.s.checks.Checked(ruleSteps)
		p, err := store.Steps(task.StepQuery{ID: want.task, Awaited: true})
		if err != nil || p.Revision != want.revision {
			c.s.failf("node %d shard %d at index %d: task %s has revision %d, want %d (%v)", w.n.id, w.shard, index, want.task, p.Revision, want.revision, err)
		}
	}
}
