package streams

import (
	"bytes"
	"cmp"
	"container/list"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Limits of the text that a node keeps in memory. The least recently written text is evicted first.
const (
	bufferBytes    = 64 << 20
	bufferShare    = 16                        // use at most 1/bufferShare of the memory budget,
	minBufferBytes = 2 * api.MaxStepValueBytes // but have room for one text of the largest size
	bufferAge      = time.Hour
	bufferOverhead = 512 // approximate bytes per text, excluding its content
	maxKept        = 64  // texts of finished steps and earlier attempts, per task
	maxRun         = 1 << 20
)

// run identifies one execution of a step.
type run struct {
	Epoch uint64 `json:"epoch"`
	Run   int    `json:"run,omitempty"`
}

func (r run) compare(o run) int {
	return cmp.Or(cmp.Compare(r.Epoch, o.Epoch), cmp.Compare(r.Run, o.Run))
}

// piece is a part of a step's text.
type piece struct {
	Step   string `json:"step"`
	Of     run    `json:"of"`
	After  uint64 `json:"after,omitempty"` // the task's newest step when the run began to write
	Offset int    `json:"offset"`          // atEnd appends
	Text   []byte `json:"text,omitempty"`
	Nonce  uint64 `json:"nonce,omitempty"` // of a request without an offset, which a node may forward twice
	Index  uint64 `json:"index,omitempty"` // the leader's commit index when it got the piece; 0 before release 0.6.0
}

const atEnd = -1

// text is the beginning of the output of a step's newest run. Its bytes are only appended to, so a copy of the
// struct can be read without a lock.
type text struct {
	step     string
	key      uint64
	run      run
	after    uint64
	bytes    []byte
	sum      uint32
	nonce    uint64 // of the last piece
	index    uint64 // the highest of its pieces
	finished bool
	checked  uint64 // 1 + the task's newest step when finished was determined

	task    ledger.TaskID
	written time.Time
	age     *list.Element
}

// from returns the part of t that follows an offset.
func (t *text) from(offset int) piece {
	offset = min(offset, len(t.bytes))
	return piece{Step: t.step, Of: t.run, After: t.after, Offset: offset, Text: t.bytes[offset:], Nonce: t.nonce, Index: t.index}
}

// tombstone records that a retry has deleted a task's texts. A replica that has not applied the retry still offers them.
type tombstone struct {
	index uint64 // of the retry's log entry
	at    time.Time
}

// Reasons for rejecting a piece.
var (
	errSuperseded = errors.New("a later run has begun")
	errDiffers    = errors.New("the piece contradicts the stored text")
	errTooLong    = errors.New("the text is too long")
	errTooMany    = errors.New("too many steps stream at once")
)

// buffers holds the texts of all tasks on one node.
type buffers struct {
	limit int
	now   func() time.Time
	mu    struct {
		sync.Mutex
		of    map[ledger.TaskID][]*text // in the order in which the runs began
		ages  list.List                 // of *text, most recently written first
		bytes int

		retried map[ledger.TaskID]tombstone
	}
}

func newBuffers(budget int64, now func() time.Time) *buffers {
	b := &buffers{limit: bufferBytes, now: now}
	if budget > 0 {
		b.limit = int(max(min(bufferBytes, budget/bufferShare), minBufferBytes))
	}
	b.mu.of = map[ledger.TaskID][]*text{}
	b.mu.retried = map[ledger.TaskID]tombstone{}
	return b
}

// add stores a piece and returns the length of its text. A piece that would leave a gap adds nothing. If the piece's
// offset is atEnd, add sets it. It enforces [api.MaxOpenStreams] on a holder's piece, and a tombstone on a replica's.
func (b *buffers) add(id ledger.TaskID, p *piece, fromHolder bool) (next int, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !fromHolder && p.Index != 0 && p.Index < b.mu.retried[id].index {
		return 0, errSuperseded
	}
	old := b.find(id, p.Step)
	t := old
	if old != nil && p.Of.compare(old.run) < 0 {
		return 0, errSuperseded
	} else if old == nil || p.Of != old.run {
		t = &text{task: id, step: p.Step, key: keyOf(p.Step), run: p.Of, after: p.After}
	}
	if p.Offset == atEnd {
		if p.Offset = len(t.bytes); p.Nonce == t.nonce && p.Nonce != 0 {
			p.Text = nil
		}
	}
	known := min(len(t.bytes)-p.Offset, len(p.Text)) // negative if there is a gap
	switch {
	case p.Offset+len(p.Text) > api.MaxStepValueBytes:
		return 0, errTooLong
	case known > 0 && !bytes.Equal(t.bytes[p.Offset:][:known], p.Text[:known]):
		return 0, errDiffers
	case t != old && fromHolder && b.open(t) >= api.MaxOpenStreams:
		return 0, errTooMany
	case t != old:
		b.replace(old, t)
	}
	if known >= 0 && known < len(p.Text) {
		b.resize(t, append(t.bytes, p.Text[known:]...))
		t.sum, t.nonce = extend(t.sum, p.Text[known:]), p.Nonce
	}
	t.index = max(t.index, p.Index)
	t.written = b.now()
	b.mu.ages.MoveToFront(t.age)
	for b.mu.bytes > b.limit {
		b.remove(b.mu.ages.Back().Value.(*text))
	}
	return len(t.bytes), nil
}

// The following five methods require b.mu.

func (b *buffers) find(id ledger.TaskID, step string) *text {
	for _, t := range b.mu.of[id] {
		if t.step == step {
			return t
		}
	}
	return nil
}

// open counts the other unfinished texts of t's attempt.
func (b *buffers) open(t *text) (n int) {
	for _, o := range b.mu.of[t.task] {
		if !o.finished && o.run.Epoch == t.run.Epoch && o.step != t.step {
			n++
		}
	}
	return n
}

// replace stores t instead of old, which may be nil.
func (b *buffers) replace(old, t *text) {
	if old != nil {
		b.remove(old)
	}
	if all := b.mu.of[t.task]; len(all) >= api.MaxOpenStreams+maxKept {
		i := slices.IndexFunc(all, func(o *text) bool { return o.finished || o.run.Epoch < t.run.Epoch })
		b.remove(all[max(i, 0)])
	}
	b.mu.of[t.task] = append(b.mu.of[t.task], t)
	t.age = b.mu.ages.PushFront(t)
	b.mu.bytes += bufferOverhead
}

func (b *buffers) resize(t *text, content []byte) {
	b.mu.bytes += cap(content) - cap(t.bytes)
	t.bytes = content
}

func (b *buffers) remove(t *text) {
	b.mu.ages.Remove(t.age)
	b.mu.bytes -= bufferOverhead + cap(t.bytes)
	if b.mu.of[t.task] = slices.DeleteFunc(b.mu.of[t.task], func(o *text) bool { return o == t }); len(b.mu.of[t.task]) == 0 {
		delete(b.mu.of, t.task)
	}
}

// texts returns copies of a task's texts.
func (b *buffers) texts(id ledger.TaskID) []text {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := make([]text, len(b.mu.of[id]))
	for i, t := range b.mu.of[id] {
		out[i] = *t
	}
	return out
}

// text returns a copy of one text.
func (b *buffers) text(id ledger.TaskID, step string) (_ text, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t := b.find(id, step); t != nil {
		return *t, true
	}
	return text{}, false
}

// settle records the result of looking up the step of a copied text. If the step's value has the whole text, only
// the run is kept, which tells a returning reader whether it has missed a reset.
func (b *buffers) settle(of *text, saved bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t := b.find(of.task, of.step); t != nil && t.run == of.run && !t.finished {
		if t.finished, t.checked = of.finished, of.checked; saved {
			b.resize(t, nil)
			t.sum = 0
		}
	}
}

// forget deletes a task's texts.
func (b *buffers) forget(id ledger.TaskID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.mu.of[id]) > 0 {
		b.remove(b.mu.of[id][0])
	}
}

// forgetRetried deletes the texts of a task that the log entry at index has retried, and rejects later copies of them.
// A task without text gets no tombstone, so that a bulk retry takes no memory.
func (b *buffers) forgetRetried(id ledger.TaskID, index uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.mu.of[id]) > 0 {
		b.remove(b.mu.of[id][0])
		b.mu.retried[id] = tombstone{index, b.now()}
	}
}

// expire deletes the texts and tombstones that were not written for bufferAge.
func (b *buffers) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.mu.retried, func(_ ledger.TaskID, t tombstone) bool { return b.now().Sub(t.at) >= bufferAge })
	for e := b.mu.ages.Back(); e != nil && b.now().Sub(e.Value.(*text).written) >= bufferAge; e = b.mu.ages.Back() {
		b.remove(e.Value.(*text))
	}
}

// forgetShard deletes the texts of all tasks of a shard.
func (b *buffers) forgetShard(shard uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range b.mu.of {
		for id.Shard() == shard && len(b.mu.of[id]) > 0 {
			b.remove(b.mu.of[id][0])
		}
	}
}
