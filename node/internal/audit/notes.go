package audit

import (
	"context"
	"encoding/hex"
	"strings"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// noteRequest asks for a note of a shard.
type noteRequest struct {
	Shard  uint32 `json:"shard"`
	Number uint64 `json:"number"`
}

type noteResponse struct {
	Note  *task.Note `json:"note,omitempty"`
	Moved bool       `json:"moved,omitempty"` // the note is too old to be in the state
}

func (n *Audit) noteHere(_ context.Context, q noteRequest) (a noteResponse, err error) {
	m := n.TaskShard(q.Shard)
	if m == nil {
		return a, problem.ErrNotLeader
	}
	m.View(func(t *task.Tasks) { a.Note, a.Moved, err = t.FindNote(q.Number) })
	return a, err
}

// noteOf reads a note from a replica that has the record. To one that lacks the record, the note looks erased.
func (n *Audit) noteOf(ctx context.Context, x *api.Record, number uint64) (noteResponse, error) {
	q := noteRequest{x.Shard, number}
	if n.Head(x.Shard).Seq < x.Seq && !n.replicates(x.Shard) {
		return atOtherHolder[noteResponse](ctx, n, x.Shard, route.MethodNote, q)
	}
	return atHolder(ctx, n, x.Shard, route.MethodNote, q, n.noteHere)
}

// fillNote replaces a record's reference to a note with the note's text. The reference stays if the text
// has moved into a later record.
func (n *Audit) fillNote(ctx context.Context, x *api.Record) error {
	if x.TaskID == "" || x.Shard == 0 {
		return nil
	}
	for _, field := range []*string{&x.Detail, &x.Evidence} {
		reference, number := task.NoteIn(*field)
		if reference == "" {
			continue
		}
		a, err := n.noteOf(ctx, x, number)
		switch {
		case err != nil:
			return err
		case a.Note == nil && !a.Moved:
			*field = strings.Replace(*field, reference, task.NoteErased, 1)
		case a.Note != nil && a.Note.Task.String() == x.TaskID && a.Note.Reference(number) == reference: // other text can imitate a reference
			*field, x.NoteSalt = strings.Replace(*field, reference, a.Note.Text, 1), hex.EncodeToString(a.Note.Salt[:])
		}
	}
	return nil
}
