package tasks

import (
	"cmp"
	"container/list"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Limits of the task logs that a node keeps in memory. Each task keeps its last api.MaxLogBytes.
// The least recently written logs are evicted first.
const (
	outputBytes    = 32 << 20 // maximum total size
	outputShare    = 16       // use at most 1/outputShare of the memory budget
	outputAttempts = 4        // most recent attempts kept per task
	outputAge      = 24 * time.Hour
	outputOverhead = 256 // approximate bytes per task, excluding the text
)

// outputs stores task output for viewing. It is not replicated state: a node loses it on shutdown, but one
// other node keeps a copy of the output.
type outputs struct {
	limit int
	now   func() time.Time
	mu    struct {
		sync.Mutex
		of    map[ledger.TaskID]*list.Element
		order *list.List // of *output, most recently written first
		bytes int
	}
}

type output struct {
	id       ledger.TaskID
	written  time.Time
	attempts []api.AttemptLog // sorted by epoch
}

func newOutputs(budget int64, now func() time.Time) *outputs {
	o := &outputs{limit: outputBytes, now: now}
	if budget > 0 {
		o.limit = min(o.limit, int(budget/outputShare))
	}
	o.mu.of, o.mu.order = map[ledger.TaskID]*list.Element{}, list.New()
	return o
}

// size returns the approximate memory use in bytes.
func (x *output) size() int {
	n := outputOverhead
	for i := range x.attempts {
		n += len(x.attempts[i].Text)
	}
	return n
}

// of returns the log of the attempt with the given epoch, or nil.
func (x *output) of(epoch uint64) *api.AttemptLog {
	if i, ok := slices.BinarySearchFunc(x.attempts, epoch, func(a api.AttemptLog, e uint64) int { return cmp.Compare(a.Epoch, e) }); ok {
		return &x.attempts[i]
	}
	return nil
}

// knows reports whether output is stored for the agent's attempt. If so, the agent's claim has
// already been validated.
func (o *outputs) knows(id ledger.TaskID, agent string, epoch uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	a := o.attempt(id, epoch)
	return a.AgentID != "" && a.AgentID == agent
}

// attempt returns an attempt's log, or the zero value. The caller must hold o.mu.
func (o *outputs) attempt(id ledger.TaskID, epoch uint64) api.AttemptLog {
	if e := o.mu.of[id]; e != nil {
		if a := e.Value.(*output).of(epoch); a != nil {
			return *a
		}
	}
	return api.AttemptLog{}
}

// end returns the offset that follows an attempt's stored output.
func (o *outputs) end(id ledger.TaskID, epoch uint64) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	a := o.attempt(id, epoch)
	return a.Offset + int64(len(a.Text))
}

// contradicts reports whether a chunk overlaps stored output and differs from it.
func (o *outputs) contradicts(id ledger.TaskID, p *api.LogPiece) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	a := o.attempt(id, p.Epoch)
	from, to := max(a.Offset, p.Offset), min(a.Offset+int64(len(a.Text)), p.Offset+int64(len(p.Text)))
	return from < to && a.Text[from-a.Offset:to-a.Offset] != p.Text[from-p.Offset:to-p.Offset]
}

// addAtEnd is like add, but first sets the chunk's offset to the end of the stored output.
func (o *outputs) addAtEnd(id ledger.TaskID, p *api.LogPiece) (next int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	a := o.attempt(id, p.Epoch)
	p.Offset = a.Offset + int64(len(a.Text))
	return o.store(id, p)
}

// add stores a log chunk and returns the next expected offset. If the chunk would leave a gap and the sender
// can still resend the missing data, the chunk is dropped.
func (o *outputs) add(id ledger.TaskID, p *api.LogPiece) (next int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.store(id, p)
}

// store implements add. The caller must hold o.mu.
func (o *outputs) store(id ledger.TaskID, p *api.LogPiece) (next int64) {
	e := o.mu.of[id]
	if e == nil {
		e = o.mu.order.PushFront(&output{id: id})
		o.mu.of[id] = e
		o.mu.bytes += outputOverhead
	}
	x := e.Value.(*output)
	was := x.size()
	next = x.add(p)
	x.written = o.now()
	o.mu.order.MoveToFront(e)
	o.mu.bytes += x.size() - was
	for last := o.mu.order.Back(); last != nil && (o.mu.bytes > o.limit || x.written.Sub(last.Value.(*output).written) > outputAge); last = o.mu.order.Back() {
		o.remove(last)
	}
	return next
}

// add appends to the attempt's log and trims the oldest output to stay within the limits.
func (x *output) add(p *api.LogPiece) int64 {
	a := x.of(p.Epoch)
	if a == nil {
		if p.More {
			return 0
		}
		x.attempts = append(x.attempts, api.AttemptLog{AgentID: p.AgentID, Epoch: p.Epoch, Offset: p.Offset})
		slices.SortFunc(x.attempts, func(a, b api.AttemptLog) int { return cmp.Compare(a.Epoch, b.Epoch) })
		a = x.of(p.Epoch)
	}
	end := a.Offset + int64(len(a.Text))
	switch from := end - p.Offset; {
	case from < 0 && p.More:
		return end
	case from < 0: // the data in the gap is lost
		a.Offset, a.Text = p.Offset, p.Text
	case from < int64(len(p.Text)):
		a.Text += p.Text[from:]
	}
	a.Last = a.Last || p.Last
	end = a.Offset + int64(len(a.Text))
	x.trim()
	return end
}

// trim keeps the last outputAttempts attempts and the last api.MaxLogBytes across them.
func (x *output) trim() {
	x.attempts = slices.Delete(x.attempts, 0, max(len(x.attempts)-outputAttempts, 0))
	over := x.size() - outputOverhead - api.MaxLogBytes
	for i := 0; over > 0; i++ {
		a := &x.attempts[i]
		cut := min(over, len(a.Text))
		for cut < len(a.Text) && !utf8.RuneStart(a.Text[cut]) {
			cut++
		}
		a.Offset, a.Text = a.Offset+int64(cut), a.Text[cut:]
		over -= cut
	}
}

// remove deletes an entry. The caller must hold o.mu.
func (o *outputs) remove(e *list.Element) {
	x := o.mu.order.Remove(e).(*output)
	delete(o.mu.of, x.id)
	o.mu.bytes -= x.size()
}

// forget deletes a task's output.
func (o *outputs) forget(id ledger.TaskID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e := o.mu.of[id]; e != nil {
		o.remove(e)
	}
}

// after returns a task's output starting at the given epoch and offset.
func (o *outputs) after(id ledger.TaskID, epoch uint64, offset int64) (out []api.AttemptLog) {
	o.mu.Lock()
	defer o.mu.Unlock()
	e := o.mu.of[id]
	if e == nil {
		return nil
	}
	for _, a := range e.Value.(*output).attempts {
		if a.Epoch < epoch {
			continue
		}
		if skip := offset - a.Offset; a.Epoch == epoch && skip > 0 {
			skip = min(skip, int64(len(a.Text)))
			a.Offset, a.Text = a.Offset+skip, a.Text[skip:]
		}
		out = append(out, a)
	}
	return out
}
