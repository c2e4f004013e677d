package hook

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"

	"github.com/quorate/quorate/cmd/quorate/internal/worktree"
	"github.com/quorate/quorate/node/api"
)

// releaseTasks ends every lease of a session that has stopped. If the session has ended, the hook can
// finish the task that it created itself, because it sees the edits and commits. It cannot tell whether any
// other task was done, so it reports an effect's outcome as unknown and requeues a claimed task.
func (s *session) releaseTasks(ctx context.Context, reason string, ended bool) error {
	if err := s.saveContext(ctx, true); err != nil {
		return err
	}
	held, err := s.heldTasks(ctx)
	for i := range held {
		t := &held[i]
		end := api.Settlement{TaskID: t.TaskID, Epoch: t.Epoch, Verdict: api.VerdictRelease, Error: reason}
		switch {
		case t.SelfLeased || api.ExactlyOnce(t.Guarantee):
			end.Verdict = api.VerdictUnknown
			// At a usage limit the session's background commands keep running. Delay verification,
			// which could otherwise report "not done" too early.
			var verify api.Hook
			if !ended && json.Unmarshal(t.Verify, &verify) == nil && verify.Action != "" {
				end.RetryAfterSeconds = sessionLease.Seconds()
			}
		case !ended || creatorOf(t) != s.id: // keep the verdict "release"
		case len(s.Files) == 0:
			if _, err := s.cl.Cancel(ctx, t.TaskID, "the session changed no files"); err == nil {
				continue
			}
		case s.hasUncommittedChanges(ctx):
			end.Error = "the session ended with uncommitted changes"
		default:
			end.Verdict, end.Error = api.VerdictComplete, ""
		}
		err = errors.Join(err, s.settle(ctx, end))
	}
	return err
}

// settle reports the end of one attempt. If an older node rejects the verdict "release", settle reports a
// failure instead, which requeues the task. That is safe because effects are never released.
func (s *session) settle(ctx context.Context, end api.Settlement) error {
	verdicts, err := s.cl.Settle(ctx, s.id, []api.Settlement{end})
	if err == nil && len(verdicts) == 1 && verdicts[0].Error != nil {
		err = verdicts[0].Error
	}
	e := new(api.Error)
	switch {
	case !errors.As(err, &e):
	case e.Code == "stale_lease":
		return nil
	case end.Verdict == api.VerdictRelease && e.Code == "unknown_verdict":
		end.Verdict = api.VerdictFail
		return s.settle(ctx, end)
	}
	return err
}

// end releases the session's tasks and reservations, and deregisters its agent.
func (s *session) end(ctx context.Context) error {
	settleErr := s.releaseTasks(ctx, "the session ended before the agent reported an outcome", true)
	if isUnavailable(settleErr) {
		return settleErr
	}
	if _, err := s.cl.ReleaseAll(ctx, api.ReservationFilter{AgentID: s.id}, "the session ended"); err != nil {
		return err
	}
	s.ended = true
	// A task that this session took over is now queued again. Cancel it if its changes are committed.
	return errors.Join(settleErr, s.cl.Deregister(ctx, s.id), s.cancelCommitted(ctx))
}

// hasUncommittedChanges reports whether any file that the session edited has uncommitted changes.
func (s *session) hasUncommittedChanges(ctx context.Context) bool {
	for _, f := range s.Files {
		if changed, err := changedFiles(ctx, filepath.Dir(f), []string{f}); err == nil && changed {
			return true
		}
	}
	return false
}

// changedFiles reports whether any of the files has uncommitted changes.
func changedFiles(ctx context.Context, dir string, files []string) (bool, error) {
	if len(files) == 0 {
		return false, nil
	}
	out, err := worktree.Git(ctx, dir, append([]string{"status", "--porcelain", "--"}, files...)...)
	return out != "", err
}
