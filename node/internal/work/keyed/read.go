package keyed

import (
	"context"
	"encoding/json"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// part selects what a query reads in addition to a key's summary.
type part string

const (
	partState   part = "state"
	partOwner   part = "owner"   // the run that owns Message
	partOutcome part = "outcome" // the same, but a wait lasts until that run has ended
	partValues  part = "values"
	partRuns    part = "runs" // the retained runs, from the cursor in Message
	partWork    part = "work" // the unread messages and the unfinished runs; since format 6
)

// query asks a replica about a key or, if Task is set, for a task's published values.
type query struct {
	Shard   uint32            `json:"shard"`
	Key     task.KeyRef       `json:"key,omitzero"`
	Task    ledger.TaskID     `json:"task,omitzero"`
	Part    part              `json:"part,omitempty"`
	Message task.KeyMessageID `json:"message,omitzero"`
	After   uint64            `json:"after,omitempty"` // the version of the values that the caller has
	Wait    time.Duration     `json:"wait,omitempty"`  // on the leader, for a node without a replica

	ClassesOf []task.KeyRef `json:"classes_of,omitempty"` // in place of Key

	WithClasses bool `json:"with_classes,omitempty"` // also return the data classes of the state or the values

	undecided ledger.TaskID // of the latest snapshot
}

// snapshot is the response to a query.
type snapshot struct {
	Key        api.KeyedState      `json:"key"`
	Revision   uint64              `json:"revision,omitempty"`
	HasMessage bool                `json:"has_message,omitempty"`
	Owner      string              `json:"owner,omitempty"`
	Undecided  ledger.TaskID       `json:"undecided,omitzero"` // in place of Owner: a run that may return the message
	Finished   bool                `json:"finished,omitempty"` // the owner, or the query's task
	Values     json.RawMessage     `json:"values,omitempty"`
	Version    uint64              `json:"version,omitempty"`
	Runs       []ledger.TaskID     `json:"runs,omitempty"`
	Messages   []task.KeyMessageID `json:"messages,omitempty"`
	NextRuns   task.KeyMessageID   `json:"next_runs,omitzero"`
	Classes    [][]string          `json:"classes,omitempty"`   // for each of ClassesOf
	Sensitive  []string            `json:"sensitive,omitempty"` // see WithClasses
}

func (s *Service) read(ctx context.Context, q query) (snapshot, error) {
	return route.Read(ctx, s.router, q.Shard, route.MethodKeyed, q, s.readHere)
}

func (s *Service) readHere(ctx context.Context, q query) (snapshot, error) {
	m, err := s.router.CurrentShard(ctx, q.Shard)
	if err != nil {
		return snapshot{}, err
	}
	if q.Wait > 0 {
		s.watch(ctx, m, &q, min(q.Wait, remoteWait))
	}
	return s.readReplica(m, &q)
}

func (s *Service) readReplica(m *route.TaskMachine, q *query) (found snapshot, err error) {
	now := s.router.LedgerMillis()
	m.View(func(t *task.Tasks) {
		switch {
		case len(q.ClassesOf) > 0:
			found, err = readKeyClasses(t, q.ClassesOf, now)
		case q.Task.IsZero():
			found, err = readKey(t, q, now)
		default:
			found, err = readTaskValues(t, q.Task)
		}
		if err == nil && q.WithClasses {
			found.Sensitive, err = readSensitive(t, q, &found, now)
		}
	})
	return found, err
}

func readKeyClasses(t *task.Tasks, keys []task.KeyRef, nowMillis int64) (found snapshot, _ error) {
	for _, key := range keys {
		classes, err := t.KeyClasses(key, nowMillis)
		if err != nil {
			return snapshot{}, problem.Internal(err)
		}
		found.Classes = append(found.Classes, classes)
	}
	return found, nil
}

// readSensitive returns the sensitive classes of the state or the values in a snapshot.
func readSensitive(t *task.Tasks, q *query, found *snapshot, nowMillis int64) (classes []string, err error) {
	if len(found.Values) == 0 && len(found.Key.State) == 0 {
		return nil, nil
	}
	writer := q.Task
	if writer.IsZero() {
		if classes, err = t.KeyClasses(q.Key, nowMillis); err != nil {
			return nil, problem.Internal(err)
		}
		writer, _ = ledger.ParseTaskID(found.Key.LastTaskID) // its values outlive a state that it has deleted
	}
	task, _, err := t.Peek(writer)
	if err != nil {
		return nil, problem.Internal(err)
	}
	return append(classes, task.DataClasses().Sensitive()...), nil
}

func readTaskValues(t *task.Tasks, id ledger.TaskID) (snapshot, error) {
	values, task, err := t.Values(id)
	if err != nil {
		return snapshot{}, problem.Internal(err)
	}
	if task.State == 0 {
		return snapshot{}, problem.NoTask(id.String())
	}
	return snapshot{Values: values.JSON, Version: uint64(values.Version), Finished: task.State.Terminal()}, nil
}

func readKey(t *task.Tasks, q *query, nowMillis int64) (found snapshot, _ error) {
	info, err := t.KeySummary(q.Key, nowMillis)
	if err != nil {
		return found, problem.Internal(err)
	}
	if info.Moved {
		return found, problem.KeyMoved()
	}
	switch q.Part {
	case partState:
		info, err = t.Key(q.Key, nowMillis)
	case partOwner, partOutcome:
		found, err = readOwner(t, q, nowMillis)
	case partValues:
		var values task.Published
		values, _, err = t.KeyValues(q.Key, nowMillis)
		found = snapshot{Values: values.JSON, Version: uint64(values.Version)}
	case partWork:
		found.Messages, found.Runs, err = t.KeyWork(q.Key)
	case partRuns:
		found.Runs, found.NextRuns, err = t.KeyRuns(q.Key, q.Message)
	}
	if err != nil {
		return snapshot{}, problem.Internal(err)
	}
	found.Key = render(&info)
	found.Revision = info.Revision
	return found, nil
}

func readOwner(t *task.Tasks, q *query, nowMillis int64) (snapshot, error) {
	owner, exists, err := t.KeyReply(q.Key, q.Message)
	found := snapshot{HasMessage: exists, Owner: renderID(owner)}
	if owner.IsZero() {
		return found, err
	}
	if q.Part == partOwner {
		undecided, err := t.MayReturnMessage(owner, q.Message, nowMillis)
		if undecided {
			found = snapshot{HasMessage: true, Undecided: owner}
		}
		return found, err
	}
	run, retained, err := t.Peek(owner)
	found.Finished = !retained || run.State.Terminal()
	return found, err
}

func render(k *task.KeyInfo) api.KeyedState {
	return api.KeyedState{KeyRef: api.KeyRef{FleetID: k.Fleet, Capability: k.Capability, Key: k.Key}, State: text.Within(k.State),
		StateBytes: int(k.StateBytes), OpenTaskID: renderID(k.Open), LastTaskID: renderID(k.Last), Unread: k.Unread,
		UnreadNames: k.UnreadNames, ExpiresAt: spec.TimePtr(k.ExpiresMillis)}
}

func renderID(id ledger.TaskID) string {
	if id.IsZero() {
		return ""
	}
	return id.String()
}

// Get returns a key with its state.
func (s *Service) Get(ctx context.Context, in api.KeyRef) (api.KeyedState, error) {
	var found snapshot
	err := s.atOwner(ctx, in, func(q query) (err error) {
		q.Part = partState
		q.WithClasses = s.tasks.TracksReader(ctx)
		found, err = s.read(ctx, q)
		return err
	})
	if err == nil {
		err = s.tasks.NoteRead(ctx, found.Sensitive)
	}
	if err != nil {
		return api.KeyedState{}, err
	}
	return found.Key, nil
}

// Reply returns the run that owns a message.
func (s *Service) Reply(ctx context.Context, in ReplyInput) (api.KeyedReply, error) {
	message, ok := task.ParseKeyMessageID(in.Message)
	if !ok {
		return api.KeyedReply{}, problem.InvalidKeyed.Errorf("message %.80q is not an ID that a send returned", in.Message)
	}
	var found snapshot
	end := time.Now().Add(in.Wait)
	err := s.atOwner(ctx, in.KeyRef, func(q query) (err error) {
		q.Message = message
		q.Part = partOwner
		if in.Outcome {
			q.Part = partOutcome
		}
		found, err = s.await(ctx, q, end)
		return err
	})
	if err == nil && !found.HasMessage {
		err = problem.KeyedMessageNotFound.Errorf("key %.80q of %.80s has no message %s", in.Key, in.Capability, message)
	}
	reply := api.KeyedReply{TaskID: found.Owner}
	if err != nil || !found.Finished {
		return reply, err
	}
	run, err := s.tasks.Task(ctx, found.Owner, 0)
	if run.CompletedAt != nil { // it may have been retried since
		if err := s.tasks.NoteOutcomeRead(ctx, run); err != nil {
			return reply, err
		}
		reply.Task = &run
	}
	return reply, err
}
