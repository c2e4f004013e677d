package mcp

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// noteRead gives the task that the caller is working on the sensitive classes of the outcomes that its model is about
// to see. A class is permanent, so noteRead refuses the read instead of guessing that task.
func (s *server) noteRead(ctx context.Context, me string, read ...api.Task) error {
	classes := tasks.OutcomeClasses(read)
	if len(classes) == 0 {
		return nil
	}
	service, err := ops.Service[*tasks.Tasks](s.table)
	if err != nil || service.FormatOf(spec.ControlShard) < ledger.Format6 {
		return err
	}
	reader, err := s.readerOf(ctx, me, read, classes)
	if err != nil || reader == "" {
		return err
	}
	return service.NoteRead(api.WithCreator(ctx, reader), classes)
}

// readerOf returns the caller's task, or "" if no task that it may hold lacks one of the classes.
func (s *server) readerOf(ctx context.Context, me string, read []api.Task, classes []string) (string, error) {
	if runner := cmp.Or(relayOf(ctx).Task, api.CreatorOf(ctx)); runner != "" {
		return runner, nil
	}
	held, certain, err := s.candidates(ctx, me)
	if err != nil {
		return "", err
	}
	for _, id := range held {
		isAncestor := len(read) == 1 && slices.Contains(read[0].Provenance.Ancestors, id) // a task with classes has a provenance
		if certain || isAncestor {
			return id, nil
		}
	}
	for _, id := range held {
		t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: id})
		if err != nil {
			return "", err
		}
		if len(tasks.DataClassesOf(&t).Lacks(classes)) > 0 {
			return "", problem.CreatorAmbiguous.Errorf("the response has sensitive data, and the call does not say whether it is part of task %s", id).
				WithHint("call await_task with me, the name under which you have called claim_task, or give each agent its own token")
		}
	}
	return "", nil
}

// readTask returns a task whose outcome the model gets to see.
func (s *server) readTask(ctx context.Context, id string) (api.Task, error) {
	t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: id})
	if err == nil {
		err = s.noteRead(ctx, "", t)
	}
	if err != nil {
		return api.Task{}, err
	}
	return t, nil
}

// readTasks returns a page of tasks whose errors the model gets to see. If the reader is ambiguous, it withholds the
// sensitive ones.
func (s *server) readTasks(ctx context.Context, filter api.TaskFilter) (api.TaskPage, error) {
	page, err := tasks.ListOp.Call(ctx, s.table, filter)
	if err == nil {
		err = s.noteRead(ctx, "", page.Tasks...)
	}
	if e := problem.FromOrNil(err); e != nil && e.Code != "creator_ambiguous" {
		return api.TaskPage{}, err
	}
	for i := range page.Tasks {
		if err != nil && len(tasks.OutcomeClasses(page.Tasks[i:i+1])) > 0 {
			page.Tasks[i].LastError = "withheld as sensitive; call await_task with me"
		}
	}
	return page, nil
}
