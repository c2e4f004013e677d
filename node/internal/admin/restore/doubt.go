package restore

import (
	"errors"
	"log/slog"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/raftstore"
)

// listDoubts lists the tasks in doubt from the first member's new directory, whatever its sources were. A failure
// affects only the list.
func (r *restore) listDoubts(dir string) backup.Doubts {
	survey := task.NewSurvey()
	err := contain.Call(slog.New(slog.DiscardHandler), "listing the tasks in doubt", func() error {
		store, err := raftstore.OpenSurvivor(raftstore.Config{Dir: dir, RaftID: r.ids[0].RaftID})
		if err != nil {
			return err
		}
		defer store.Close()
		for _, shard := range r.out.Shards {
			if shard.Shard != ledger.ControlShard {
				err = errors.Join(err, surveyShard(survey, store, shard))
			}
		}
		return err
	})
	return backup.NewDoubts(survey, err)
}

// surveyShard adds a shard's checkpoint to the survey, and then the rows that its source's log changes.
func surveyShard(survey *task.Survey, store *raftstore.Survivor, shard RestoredShard) error {
	var tasks *task.Tasks
	err := store.Replay(shard.Shard, func(rows raftstore.Reader, meta []byte) error {
		var bad error
		err := rows.Scan(nil, nil, func(key, value []byte) bool {
			bad = survey.Add(key, value)
			return bad == nil
		})
		tasks = task.NewTasks(shard.Shard, rows, func([]byte) {})
		tasks.SetCacheBytes(1) // the backlog may not fit in memory
		if len(meta) == 0 {
			return errors.Join(err, bad)
		}
		return errors.Join(err, bad, tasks.Restore(meta))
	}, func(e raftstore.Entry) {
		if e.Index > shard.Index { // the restore's own entry
			return
		}
		for _, command := range e.Commands {
			tasks.Apply(ledger.At{Index: e.Index, Term: e.Term, TimeMillis: e.TimeMillis}, command, nil)
		}
	})
	if err != nil {
		return err
	}
	changed, _, _ := tasks.Freeze()
	for _, row := range changed {
		if err := survey.Add(row.Key, row.Value); err != nil {
			return err
		}
	}
	return nil
}
