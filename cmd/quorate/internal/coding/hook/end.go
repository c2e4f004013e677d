package hook

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

// verifyDelay is how long an effect may still happen after its agent has reached a usage limit or was killed.
const verifyDelay = 15 * time.Minute

// releaseTasks ends every lease of a session that has stopped. If the session has ended, the hook can
// finish a session task, because it sees the edits and commits. It cannot tell whether any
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
			// At a usage limit or after a kill, the session's background commands keep running. Delay verification,
			// which could otherwise report "not done" too early.
			var verify api.Hook
			if (!ended || s.successor != nil) && json.Unmarshal(t.Verify, &verify) == nil && verify.Action != "" {
				end.RetryAfterSeconds = verifyDelay.Seconds()
			}
		case !ended || creatorOf(t) == "" || awaitsReceiver(t): // keep the verdict "release"
		case creatorOf(t) != s.id:
			if s.finishedTakeover(ctx, t) {
				end.Verdict, end.Error = api.VerdictComplete, ""
			}
		default:
			if end.Verdict, end.Error = s.outcome(ctx); end.Verdict == verdictCancel {
				if _, err := s.cl.Cancel(ctx, t.TaskID, end.Error); err == nil {
					continue
				}
				end.Verdict = api.VerdictRelease
			}
		}
		err = errors.Join(err, s.settle(ctx, end))
	}
	return err
}

// finishedTakeover reports whether the session has committed all its work on another session's task, including the
// files that it inherited in the same working tree.
func (s *session) finishedTakeover(ctx context.Context, t *api.Task) bool {
	if t.TaskID != s.Task || s.KeepCheckpoint || s.Unanswered {
		return false
	}
	verdict, _ := s.outcome(ctx)
	return verdict == api.VerdictComplete && s.Committed && !anyUncommitted(ctx, s.Files)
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

// verdictCancel is the outcome of a session task that is neither completed nor left for another agent.
const verdictCancel = "cancel"

// outcome returns the verdict for the task of a session that has ended, and its reason.
func (s *session) outcome(ctx context.Context) (verdict, reason string) {
	if len(s.Files) == 0 {
		return verdictCancel, "the session changed no files"
	}
	s.Idle = true
	for _, w := range s.Work {
		w.Pending = false
	}
	s.review(ctx)
	switch {
	case s.hasUncommittedChanges(ctx):
		if s.needsSuccessor(ctx) {
			return api.VerdictRelease, ""
		}
		return verdictCancel, "" // the user reviews the changes and commits them
	case len(s.Lost) > 0:
		return verdictCancel, "the changes to " + display.Short(filepath.Base(slices.Min(s.Lost)), 80) + " were discarded; `quorate hook restore` recovers them"
	case s.Edited && !s.Committed:
		return verdictCancel, "the session left no changes"
	}
	return api.VerdictComplete, ""
}

// needsSuccessor reports whether the uncommitted work of a session that has ended should be offered to other agents.
func (s *session) needsSuccessor(ctx context.Context) bool {
	// A reply that never finished is the sign of a crash, or of a usage limit that was not reported.
	if s.detectLimit(); s.Limited || s.Unanswered && !s.Quit && len(logins.Agents()) > 1 {
		return true
	}
	// The user's next conversation with the same agent is not another agent.
	other := func(p *session) bool { return p == nil || s.active(p) && !p.follows(&s.presence) }
	peers := s.peers()
	if s.successor != nil { // its saved state is out of date
		peers = append(slices.DeleteFunc(peers, func(p *session) bool { return p.id == s.successor.id }), s.successor)
	}
	for _, t := range s.Trees {
		if slices.ContainsFunc(peers, func(p *session) bool { return p.worksIn(t.Repository) && other(p) }) {
			return true
		}
		held, err := s.reservations(ctx, api.ReservationFilter{Repository: t.Repository})
		if err != nil || slices.ContainsFunc(held, func(r api.Reservation) bool { return !s.owns(&r) && other(readPeer(r.AgentID)) }) {
			return true
		}
	}
	return false
}

// end releases the session's tasks and reservations, and deregisters its agent.
func (s *session) end(ctx context.Context) error {
	reason := "the session ended before the agent reported an outcome"
	if s.detectLimit(); s.Limited {
		reason = limitReason
	}
	settleErr := s.releaseTasks(ctx, reason, !s.Limited)
	if isUnavailable(settleErr) {
		return settleErr
	}
	if _, err := s.cl.ReleaseAll(ctx, api.ReservationFilter{AgentID: s.id}, "the session ended"); err != nil {
		return err
	}
	s.ended = true
	// A task that this session took over is now queued again. Cancel it if its changes are committed.
	return errors.Join(settleErr, ignoreRejection(s.cl.Deregister(ctx, s.id)), s.cancelExpired(ctx), s.cancelCommitted(ctx))
}

// cancelExpired cancels the session's own task if its lease expired while the session was idle, unless another
// agent should continue it.
func (s *session) cancelExpired(ctx context.Context) error {
	if s.Task == "" || s.Limited || time.Since(s.Renewed) < sessionLease {
		return nil
	}
	t, err := s.cl.Task(ctx, s.Task, 0)
	if err != nil || creatorOf(&t) != s.id || awaitsReceiver(&t) || !slices.Contains(queuedStates, t.State) {
		return ignoreRejection(err)
	}
	if verdict, reason := s.outcome(ctx); verdict != api.VerdictRelease {
		_, err = s.cl.Cancel(ctx, s.Task, reason)
	}
	return err
}

// hasUncommittedChanges reports whether the session's work may have uncommitted changes.
func (s *session) hasUncommittedChanges(ctx context.Context) bool {
	files := append(slices.Collect(maps.Keys(s.Work)), s.Lost...)
	if !s.Edited { // the session began under an earlier release, or outside git
		files = s.Files
	}
	return anyUncommitted(ctx, files)
}

// anyUncommitted reports whether one of the files, in any working tree, may have uncommitted changes.
func anyUncommitted(ctx context.Context, files []string) bool {
	byRoot := map[string][]string{}
	for _, f := range files {
		if root := worktree.Root(filepath.Dir(f)); root != "" {
			byRoot[root] = append(byRoot[root], f)
		}
	}
	for root, files := range byRoot {
		if changed, err := changedFiles(ctx, root, files); changed || err != nil {
			return true
		}
	}
	return false
}

// changedFiles reports whether any of the files, which are absolute paths in a working tree, has uncommitted changes.
func changedFiles(ctx context.Context, root string, files []string) (bool, error) {
	if len(files) == 0 {
		return false, nil
	}
	states, err := worktree.Status(ctx, root, files...)
	for _, state := range states {
		if state != worktree.Ignored {
			return true, err
		}
	}
	return false, err
}
