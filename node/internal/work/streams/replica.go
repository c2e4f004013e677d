package streams

import (
	"errors"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	payload "github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/steps"
)

// steps reads a task's steps from the local replica.
func (s *Service) steps(q task.StepQuery) (page task.StepPage, err error) {
	m := s.TaskShard(q.ID.Shard())
	if m == nil {
		return page, problem.ErrNotLeader
	}
	if m.View(func(t *task.Tasks) { page, err = t.Steps(q) }); err != nil {
		return page, problem.Internal(err)
	} else if page.State == 0 {
		return page, problem.NoTask(q.ID.String())
	}
	return page, nil
}

// settled returns a task's texts. A text is marked as finished if its step finished no later than the change seq.
func (s *Service) settled(id ledger.TaskID, seq uint32) ([]text, error) {
	texts := s.buffers.texts(id)
	for i := range texts {
		t := &texts[i]
		if t.finished || t.checked > uint64(seq) {
			continue
		}
		page, err := s.steps(task.StepQuery{ID: id, Names: []string{t.step}})
		if err != nil {
			return nil, err
		}
		t.checked, t.finished = uint64(page.Seq)+1, len(page.Steps) > 0 && page.Steps[0].State != task.StepOpen
		s.buffers.settle(t, t.finished && page.Steps[0].Streamed)
	}
	return texts, nil
}

// readResponse has the events that follow a cursor.
type readResponse struct {
	Events []Event `json:"events,omitempty"`
	Next   string  `json:"next"` // the cursor; it can advance without an event
	More   bool    `json:"more,omitempty"`
	Ended  bool    `json:"ended,omitempty"` // the reader has the task's end
	Fleet  string  `json:"fleet"`

	Progress progress `json:"progress,omitzero"` // for the next request
}

// read computes the next events from the local replica. If current is true, the replica has just caught up with
// its leader.
func (s *Service) read(id ledger.TaskID, c cursor, p progress, current bool) (r readResponse, err error) {
	page, err := s.steps(task.StepQuery{ID: id, After: uint32(min(c.seq, math.MaxUint32))})
	if err != nil {
		return r, err
	}
	if current && c.seq > uint64(page.Seq) { // the cluster was restored from a backup
		c.seq, c.doubt = 0, true
		return s.read(id, c, p, current)
	}
	v, err := s.view(id, &page, current)
	if errors.Is(err, task.ErrPayloadGone) { // a step was erased or deleted meanwhile, unless its value is lost
		if now, e := s.steps(task.StepQuery{ID: id, After: math.MaxUint32}); e != nil || now.StepSummary != page.StepSummary {
			return readResponse{Next: c.String(), More: true, Fleet: page.Fleet, Progress: p}, e
		}
	}
	if err == nil && p.Enabled {
		v.values, err = s.published(id) // after the view, so that the end never precedes the last values
	}
	if err != nil {
		return r, problem.From(err)
	}
	c.marks = slices.Clone(c.marks)
	b := batch{cursor: c, progress: p}
	if b.advance(&v); v.more && !b.full() { // the page may end with numbers that no step has any longer
		b.seq = uint64(page.Next)
	}
	return readResponse{Events: b.events, Next: b.String(), More: v.more || b.full(), Ended: b.ended != 0, Fleet: page.Fleet,
		Progress: b.progress}, nil
}

// view completes a page of steps with the task's texts and its end.
func (s *Service) view(id ledger.TaskID, page *task.StepPage, current bool) (v view, err error) {
	v = view{more: page.Next < page.Seq, seq: uint64(page.Seq), rewinds: uint64(page.Rewinds)}
	for i := range page.Steps {
		if err := page.Steps[i].Load(); err != nil {
			return v, err
		}
		v.steps = append(v.steps, steps.Render(&page.Steps[i]))
	}
	if page.Erased { // this node may have missed the request to delete the text
		s.buffers.forget(id)
	}
	if v.texts, err = s.settled(id, page.Seq); err != nil || v.more || !page.State.Terminal() {
		return v, err
	}
	if !current && slices.ContainsFunc(v.texts, func(t text) bool { return !t.finished }) { // the end may have overtaken a copy
		s.gather(s.Ctx, id)
		if v.texts, err = s.settled(id, page.Seq); err != nil {
			return v, err
		}
	}
	m := s.TaskShard(id.Shard())
	if m == nil {
		return v, problem.ErrNotLeader
	}
	t, found, err := m.Task(id)
	if found && t.State.Terminal() && t.Steps.Seq == page.Seq { // otherwise the change wakes the reader
		if t.State != ledger.StateCompleted { // a gate may have refused it
			t.Result = nil
		}
		v.end, v.endedAt = &api.StreamEnd{State: t.State.String(), Result: payload.Within(t.Result), Error: t.Error}, uint64(max(t.CompletedMillis, 1))
	}
	return v, err
}
