package audit

import (
	"context"
	"encoding/hex"
	"strings"

	"github.com/quorate/quorate/ledger"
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
	Note  *ledger.Note `json:"note,omitempty"`
	Moved bool         `json:"moved,omitempty"` // the note is too old to be in the state
}

func (n *Audit) noteHere(_ context.Context, q noteRequest) (a noteResponse, err error) {
	m := n.TaskShard(q.Shard)
	if m == nil {
		return a, problem.ErrNotLeader
	}
	m.View(func(t *ledger.Tasks) { a.Note, a.Moved, err = t.FindNote(q.Number) })
	return a, err
}

// fillNote replaces a record's reference to a note with the note's text. The reference stays if the text
// has moved into a later record.
func (n *Audit) fillNote(ctx context.Context, x *api.Record) error {
	if x.TaskID == "" || x.Shard == 0 {
		return nil
	}
	for _, field := range []*string{&x.Detail, &x.Evidence} {
		reference, number := ledger.NoteIn(*field)
		if reference == "" {
			continue
		}
		a, err := atHolder(ctx, n, x.Shard, route.MethodNote, noteRequest{x.Shard, number}, n.noteHere)
		switch {
		case err != nil:
			return err
		case a.Note == nil && !a.Moved:
			*field = strings.Replace(*field, reference, ledger.NoteErased, 1)
		case a.Note != nil && a.Note.Task.String() == x.TaskID && a.Note.Reference(number) == reference: // other text can imitate a reference
			*field, x.NoteSalt = strings.Replace(*field, reference, a.Note.Text, 1), hex.EncodeToString(a.Note.Salt[:])
		}
	}
	return nil
}
