package crew

// Resolving a conflict takes a paid turn, which is wasted if another change to the same files is merged
// meanwhile. So changes that share a file go to the merge one at a time, oldest first, and a change with a
// conflict stays in front until it is merged, fails or needs a person. The positions are in the tasks'
// checkpoints, where every runner reads them.
//
//   - A task saves Front before it looks for another task in front, so two never both proceed.
//   - A task waits only for a task in front, which waits for none, or for an older position. There is no cycle.
//   - A position counts only under the lease that saved it, and a waiting task lends out its worktree. The
//     task in front therefore never needs a lease or a slot from the tasks behind it. It may wait for a
//     new task that has borrowed its worktree.
//   - A merge that awaits approval has no lease. If its change has resolved a conflict, the conflicting changes
//     behind it are suspended, so that the run can end. A run later resumes them one at a time.
//   - The order only saves turns. The merge's compare-and-swap protects the target without it.

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

const (
	// maxLostRaces is how many conflicts of one change are resolved before a person is asked. Only commits
	// from outside the queue cause more than one.
	maxLostRaces = 10
	// maxPositionFiles limits the files of a position. A larger change counts as changing every file.
	maxPositionFiles = 2000
	// rejoinTime is how long a resumed task respects positions without a lease, so that a restart keeps the order.
	rejoinTime = 3 * time.Second
)

// fileHashes returns the files of a position.
func fileHashes(paths []string) (hashes []uint32) {
	if len(paths) > maxPositionFiles {
		return nil
	}
	for _, p := range paths {
		hashes = append(hashes, crc32.ChecksumIEEE([]byte(p)))
	}
	slices.Sort(hashes)
	return hashes
}

func shareFile(a, b []uint32) bool {
	return len(a) == 0 || len(b) == 0 || slices.ContainsFunc(a, func(file uint32) bool {
		_, found := slices.BinarySearch(b, file)
		return found
	})
}

// ahead returns a task for which the task with the given ID and position must wait, or "".
func ahead(tasks []api.Task, id string, own backlog.Position, rejoining bool) string {
	for i := range tasks {
		t := &tasks[i]
		other := backlog.StateOf(t).Position
		if t.TaskID == id || other.Since.IsZero() || !shareFile(own.Files, other.Files) {
			continue
		}
		counts := rejoining || t.Checkpoint.Epoch >= t.Epoch
		older := cmp.Or(other.Since.Compare(own.Since), cmp.Compare(t.TaskID, id)) < 0
		if counts && (other.Front || older && !own.Front) {
			return t.TaskID
		}
	}
	return ""
}

// behindApproval is the obstacle of a conflicting change whose resolution an approval would outdate.
const behindApproval = "another change to the same files awaits approval; approve or reject that merge first"

// otherConflicts looks at the unfinished changes that share a file with a position, and have had a conflict. It
// reports whether the merge of any awaits approval, and whether any is older.
func otherConflicts(tasks []api.Task, own backlog.Position) (unapproved, older bool) {
	for i := range tasks {
		s := backlog.StateOf(&tasks[i])
		queued := s.Position.LostRaces > 0 && s.Merged == "" && !finished(&tasks[i])
		if queued && shareFile(own.Files, s.Position.Files) {
			unapproved = unapproved || s.Phase == backlog.PhaseMerge && s.Question != ""
			older = older || s.Position.Since.Before(own.Since)
		}
	}
	return unapproved, older
}

// queueObstacle returns behindApproval if the task's next turn would be wasted, or "".
func (j *job) queueObstacle(ctx context.Context) (string, error) {
	if j.Phase != backlog.PhaseWork || j.Position.LostRaces == 0 {
		return "", nil
	}
	tasks, err := board.Tasks(ctx, j.Client, j.Fleet, j.Backlog, "submitted", "ready", "assigned", "running")
	if err != nil {
		return "", client.Release(err, time.Second)
	}
	if unapproved, _ := otherConflicts(tasks, j.Position); unapproved {
		return behindApproval, nil
	}
	return "", nil
}

// awaitFront gives the change a position if it has none, and returns when it is in front. until ends the wait.
func (j *job) awaitFront(ctx, until context.Context) error {
	if err := j.Repo.Fetch(ctx, j.change()); err != nil {
		return err
	}
	paths, err := j.Repo.Paths(ctx, j.change())
	files := fileHashes(paths)
	if err != nil || j.inFront && slices.Equal(files, j.Position.Files) {
		return err
	}
	j.Position.Since = cmp.Or(j.Position.Since, time.Now())
	j.Position.Files = files
	if err := j.save(ctx); err != nil {
		return err
	}
	waiting, stop := within(ctx, until)
	defer stop(nil)
	for reported := ""; ; {
		changed := j.pool.nextChange()
		other, err := j.tryFront(ctx)
		if other == "" || err != nil {
			return err
		}
		j.lendSlot()
		activity := "waits for " + other + ", which changes the same files"
		if other != reported {
			reported = other
			j.note("%s", activity)
			j.progress(ctx, j.Agent, activity)
		}
		select {
		case <-changed:
		case <-time.After(pollInterval):
			j.awaitResume(waiting, activity)
		case <-waiting.Done():
			return context.Cause(waiting)
		}
	}
}

// tryFront moves the task to the front, or returns a task that is ahead of it.
func (j *job) tryFront(ctx context.Context) (other string, err error) {
	states := []string{"assigned", "running"}
	rejoining := time.Now().Before(j.rejoinBy)
	if rejoining {
		states = append(states, "ready")
	}
	for {
		tasks, err := board.Tasks(ctx, j.Client, j.Fleet, j.Backlog, states...)
		if err != nil {
			return "", client.Release(err, time.Second)
		}
		other = ahead(tasks, j.attempt.ID, j.Position, rejoining)
		j.inFront = other == ""
		if j.inFront == j.Position.Front {
			return other, nil
		}
		j.Position.Front = j.inFront
		if err := j.save(ctx); err != nil || other != "" {
			return other, err
		}
	}
}

// leaveQueue gives up the change's position with the next checkpoint.
func (j *job) leaveQueue() {
	j.Position = backlog.Position{}
	j.inFront = false
}

// resolve returns a conflicting change to its author. That uses no repair, because the change is not at fault.
func (j *job) resolve(ctx context.Context, conflicts []string) error {
	const feedback = "Your change conflicts with work that was merged in the meantime."
	reason := "it conflicts with the target in " + listOf(conflicts)
	switch {
	case j.Accepted:
		return j.sendBack(ctx, reason, feedback)
	case j.Position.LostRaces >= maxLostRaces:
		return j.ask(ctx, fmt.Sprintf("The agent has resolved %d conflicts, but %s again. Reply when nobody else is committing to these files.", maxLostRaces, reason))
	}
	j.Position.LostRaces++
	j.Feedback = feedback
	j.note("sent back: %s", reason)
	return j.enter(ctx, backlog.PhaseWork)
}
