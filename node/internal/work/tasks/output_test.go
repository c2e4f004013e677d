package tasks

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// text returns a task's stored output, per attempt.
func (o *outputs) text(id ledger.TaskID) (all []string) {
	for _, a := range o.after(id, 0, 0) {
		all = append(all, a.Text)
	}
	return all
}

func TestOutputs(t *testing.T) {
	now := time.Unix(1e9, 0)
	o := newOutputs(16<<20, func() time.Time { return now })
	id := func(i int) ledger.TaskID { return ledger.NewTaskID(1, int64(i), 7) }
	for _, c := range []struct {
		p    api.LogPiece
		next int64
		kept string
	}{
		{api.LogPiece{Epoch: 1, Offset: 5, Text: "six", More: true}, 0, ""}, // the earlier output is requested
		{api.LogPiece{Epoch: 1, Text: "first"}, 5, "first"},
		{api.LogPiece{Epoch: 1, Offset: 5, Text: "six"}, 8, "firstsix"},
		{api.LogPiece{Epoch: 1, Offset: 5, Text: "six"}, 8, "firstsix"}, // duplicate
		{api.LogPiece{Epoch: 1, Offset: 6, Text: "ix7"}, 9, "firstsix7"},
		{api.LogPiece{Epoch: 1, Offset: 20, Text: "far", More: true}, 9, "firstsix7"},
		{api.LogPiece{Epoch: 1, Offset: 20, Text: "far"}, 23, "far"}, // the output in the gap is lost
		{api.LogPiece{Epoch: 3, Text: "again"}, 5, "far|again"},
		{api.LogPiece{Epoch: 2, Text: "late"}, 4, "far|late|again"},
		{api.LogPiece{Epoch: 4, Text: strings.Repeat("ä", api.MaxLogBytes/2-1)}, api.MaxLogBytes - 2, "||in|" + strings.Repeat("ä", api.MaxLogBytes/2-1)},
		{api.LogPiece{Epoch: 4, Offset: api.MaxLogBytes - 2, Text: "abc"}, api.MaxLogBytes + 1, "|||" + strings.Repeat("ä", api.MaxLogBytes/2-2) + "abc"},
		{api.LogPiece{Epoch: 5, Text: "x"}, 1, "||" + strings.Repeat("ä", api.MaxLogBytes/2-2) + "abc|x"},
	} {
		next := o.add(id(0), &c.p)
		if got := strings.Join(o.text(id(0)), "|"); next != c.next || got != c.kept {
			t.Errorf("epoch %d at %d: next %d, want %d; kept %.60q, want %.60q", c.p.Epoch, c.p.Offset, next, c.next, got, c.kept)
		}
	}
	if a := o.after(id(0), 4, api.MaxLogBytes); len(a) != 2 || a[0].Text != "c" || a[0].Offset != api.MaxLogBytes || a[1].Text != "x" {
		t.Errorf("from a place on: %+v", a)
	}

	large := api.LogPiece{Epoch: 1, Text: strings.Repeat("x", api.MaxLogBytes)}
	for i := 1; i <= 100; i++ {
		o.add(id(i), &large)
	}
	if o.mu.bytes > o.limit || len(o.mu.of) != o.limit/(api.MaxLogBytes+outputOverhead) || o.text(id(0)) != nil || o.text(id(100)) == nil {
		t.Errorf("%d tasks with %d bytes, at most %d", len(o.mu.of), o.mu.bytes, o.limit)
	}
	o.forget(id(100))
	now = now.Add(outputAge + 1)
	o.add(id(0), &api.LogPiece{Epoch: 1, Text: "x"})
	if len(o.mu.of) != 1 || o.mu.bytes != outputOverhead+1 {
		t.Errorf("a day later %d tasks with %d bytes", len(o.mu.of), o.mu.bytes)
	}
}
