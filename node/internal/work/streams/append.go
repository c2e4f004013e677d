package streams

import (
	"context"
	"errors"
	"unicode/utf8"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/steps"
)

type appendRequest struct {
	ID    ledger.TaskID `json:"id"`
	Agent string        `json:"agent"`
	Piece piece         `json:"piece"`
}

// Append adds a holder's text to the stream of one of its steps.
func (s *Service) Append(ctx context.Context, id string, p api.LogPiece, noOffset bool) (api.LogKept, error) {
	tid, err := s.tasks.ValidateClaim(id, p.AgentID, p.Epoch)
	if err != nil {
		return api.LogKept{}, err
	}
	if e := steps.CheckName(p.Step); e != nil {
		return api.LogKept{}, e
	}
	switch {
	case p.Offset < 0 || p.Run < 0 || p.Run > maxRun:
		return api.LogKept{}, problem.BadParameter.Errorf("offset %d or run %d is out of range", p.Offset, p.Run).WithHint("count both from 0; run is at most %d", maxRun)
	case p.Offset > api.MaxStepValueBytes-int64(len(p.Text)):
		return api.LogKept{}, tooLong(p.Step)
	case !utf8.ValidString(p.Text):
		return api.LogKept{}, problem.BadParameter.Errorf("the text of step %.80q is not UTF-8", p.Step).WithHint("split text only between characters")
	}
	if err := s.RequireFormat(ctx, ledger.Format3, "a token stream"); err != nil {
		return api.LogKept{}, err
	}
	q := appendRequest{ID: tid, Agent: p.AgentID, Piece: piece{Step: p.Step, Of: run{p.Epoch, p.Run}, Offset: int(p.Offset), Text: []byte(p.Text)}}
	if noOffset {
		q.Piece.Offset, q.Piece.Nonce = atEnd, s.Random()
	}
	return route.OnLeader(ctx, s.Router, tid.Shard(), route.MethodStreamAppend, q, s.appendHere)
}

// appendHere runs on the shard's leader. It needs no read barrier: if a deposed leader accepts text from an earlier
// holder, the text of the new epoch replaces it.
func (s *Service) appendHere(ctx context.Context, q appendRequest) (api.LogKept, error) {
	p := &q.Piece
	page, err := s.checkHolder(&q)
	if err != nil {
		return api.LogKept{}, err
	}
	if len(page.Steps) > 0 && page.Steps[0].State != task.StepOpen { // the value has overtaken its last tokens
		return api.LogKept{Next: int64(max(p.Offset, 0) + len(p.Text))}, nil
	}
	t, _ := s.buffers.text(q.ID, p.Step)
	if t.run != p.Of {
		if _, err := s.settled(q.ID, page.Seq); err != nil { // finished steps do not count towards the limit
			return api.LogKept{}, err
		}
		t.bytes = nil
	}
	if p.Offset == atEnd || p.Offset > len(t.bytes) { // the previous leader may have reached only another replica
		s.gather(ctx, q.ID)
	}
	status, _ := s.Store.ShardStatus(q.ID.Shard())
	p.Index = status.Commit
	p.After = uint64(page.Seq)
	next, err := s.buffers.add(q.ID, p, true)
	if err != nil {
		return api.LogKept{}, rejection(err, p)
	}
	s.readers.Wake(q.ID)
	if next >= p.Offset {
		s.replicate(ctx, q.ID, *p)
	}
	return api.LogKept{Next: int64(next)}, nil
}

// checkHolder validates the lease, and returns the piece's step if it exists.
func (s *Service) checkHolder(q *appendRequest) (task.StepPage, error) {
	table, holds, leads := s.LeaseTable(q.ID.Shard()), false, false
	if table != nil {
		holds, leads = table.MayHold(q.ID, q.Agent, q.Piece.Of.Epoch)
	}
	if !leads {
		return task.StepPage{}, problem.ErrNotLeader
	}
	page, err := s.steps(task.StepQuery{ID: q.ID, Names: []string{q.Piece.Step}})
	if err == nil && (!holds || page.State.Terminal() || page.Need > 0) {
		err = problem.Stale(q.ID, q.Piece.Of.Epoch)
	}
	return page, err
}

func rejection(err error, p *piece) *api.Error {
	switch {
	case errors.Is(err, errTooLong):
		return tooLong(p.Step)
	case errors.Is(err, errTooMany):
		return problem.TooManyOpenStreams.Errorf("step %.80q cannot stream, because %d other steps of the attempt do", p.Step, api.MaxOpenStreams)
	case errors.Is(err, errSuperseded):
		return problem.BadParameter.Errorf("step %.80q already has text of a later run than %d", p.Step, p.Of.Run).WithHint("count run up each time that the step runs again")
	}
	return problem.BadParameter.Errorf("step %.80q already has different text at offset %d", p.Step, p.Offset).
		WithHint("use the previous response's next as the offset; if the step runs again, count run up and start at 0")
}

func tooLong(step string) *api.Error {
	return problem.StepTooLarge.Errorf("the text of step %.80q exceeds %d bytes", step, api.MaxStepValueBytes)
}
