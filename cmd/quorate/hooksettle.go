package main

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// creatorOf returns the session for which the hook created t, or "" for any other task.
func creatorOf(t *api.Task) string {
	session, _, ok := strings.Cut(t.IdempotencyKey, "/")
	if !ok || t.Action != workAction || !strings.HasSuffix(t.Target, "/"+sessionSuffix(session)) {
		return ""
	}
	return session
}

// sessionSuffix returns the part of a session's agent ID that differs between sessions.
func sessionSuffix(id string) string { return id[strings.LastIndexByte(id, '-')+1:] }

// heldTasks lists the session's own task, the tasks that it claimed and the effects it declared.
func (s *codingSession) heldTasks(ctx context.Context) ([]api.Task, error) {
	page, err := s.cl.Tasks(ctx, api.TaskFilter{AgentID: s.id, States: []string{"assigned", "running"}, Limit: api.MaxPage})
	return page.Tasks, err
}

// releaseTasks ends every lease of a session that stops. The hook sees edits and commits, so it can
// finish the task that it created for them, if the session ended. It never sees whether any other
// task was done: an effect becomes unknown, and a claimed task returns to the queue.
func (s *codingSession) releaseTasks(ctx context.Context, reason string, ended bool) error {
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
		case !ended || creatorOf(t) != s.id: // released
		case len(s.Files) == 0:
			if _, err := s.cl.Cancel(ctx, t.TaskID, "the session changed no files"); err == nil {
				continue
			}
		case s.unfinished(ctx):
			end.Error = "the session ended with uncommitted changes"
		default:
			end.Verdict, end.Error = api.VerdictComplete, ""
		}
		err = errors.Join(err, s.settle(ctx, end))
	}
	return err
}

// settle reports the end of one attempt. Nodes of earlier releases reject a release; there a failed
// attempt is the only way back to the queue, and safe because effects are never released.
func (s *codingSession) settle(ctx context.Context, end api.Settlement) error {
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
func (s *codingSession) end(ctx context.Context) error {
	settleErr := s.releaseTasks(ctx, "the session ended before the agent reported an outcome", true)
	if isUnavailable(settleErr) {
		return settleErr
	}
	if _, err := s.cl.ReleaseAll(ctx, api.ReservationFilter{AgentID: s.id}, "the session ended"); err != nil {
		return err
	}
	s.over = true
	// Work taken over from another session is now open again, and may already be committed.
	return errors.Join(settleErr, s.cl.Deregister(ctx, s.id), s.settleLeft(ctx))
}
