package streams

import (
	"bytes"
	"encoding/json"
	"slices"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

// Event is one server-sent event.
type Event struct {
	ID   string          `json:"id"`
	Type string          `json:"type"`
	Data json.RawMessage `json:"data"` // one line
}

const (
	eventTextBytes = 16 << 10  // of one text event
	batchBytes     = 256 << 10 // a batch ends with the event that reaches this size
)

// view is the state of a task, as one replica knows it.
type view struct {
	steps   []api.Step // those that follow the reader's position
	more    bool       // steps is incomplete
	seq     uint64     // the newest step
	rewinds uint64
	texts   []text
	end     *api.StreamEnd // nil unless the task has finished
	endedAt uint64
	values  json.RawMessage // the published values; nil unless the reader has a progress ticket
}

// batch computes the events that follow a cursor.
type batch struct {
	cursor
	progress progress
	events   []Event
	size     int
}

func (b *batch) full() bool { return b.size >= batchBytes }

// emit adds an event. The cursor must already include it.
func (b *batch) emit(kind string, data any) {
	e := Event{ID: b.String(), Type: kind, Data: encodeLine(data)}
	if !utf8.Valid(e.Data) { // earlier releases stored results without validating UTF-8
		e.Data = bytes.ToValidUTF8(e.Data, []byte("\uFFFD"))
	}
	b.events, b.size = append(b.events, e), b.size+len(e.ID)+len(e.Data)
}

// encodeLine returns JSON without a line break.
func encodeLine(data any) json.RawMessage {
	var buf bytes.Buffer
	out := json.NewEncoder(&buf)
	out.SetEscapeHTML(false)
	if err := out.Encode(data); err != nil {
		panic("streams: " + err.Error()) // stored values are valid JSON
	}
	return bytes.TrimSpace(buf.Bytes())
}

// advance adds events until the reader is up to date with v or the batch is full.
func (b *batch) advance(v *view) {
	if b.ended != 0 && b.ended == v.endedAt {
		return
	}
	b.doubt = b.doubt || b.rewinds != v.rewinds && b.seq > 0
	b.rewinds, b.ended = v.rewinds, 0
	b.values(v.values)
	for i := range v.steps {
		if b.step(&v.steps[i], v.texts); b.full() {
			return
		}
	}
	if v.more {
		return
	}
	for i := range v.texts {
		// A text waits for the steps that preceded it, which this replica may not have applied yet.
		if t := &v.texts[i]; !t.finished && t.after <= v.seq {
			b.text(t, false)
		}
	}
	if v.end != nil && !b.full() {
		b.ended = v.endedAt
		b.emit(api.StreamEventEnd, v.end)
	}
}

// step adds the event of a changed step, after the rest of its text.
func (b *batch) step(s *api.Step, texts []text) {
	key := keyOf(s.Name)
	if s.State == api.StepDone {
		b.finalText(s, key, texts)
	} else if _, ok := b.find(key); ok && s.State == api.StepFailed {
		b.reset(s.Name, mark{key: key})
	}
	if b.full() {
		return
	}
	b.drop(key)
	if b.seq = s.Seq; s.Kind == api.StepQuestion && s.State == api.StepOpen {
		b.emit(api.StreamEventQuestion, s)
	} else {
		b.emit(api.StreamEventStep, s)
	}
}

// finalText adds the rest of the text of a step that is done. That text is the step's value if the holder said so, or
// if the value continues the text that was sent. Otherwise only the buffer has it.
func (b *batch) finalText(s *api.Step, key uint64, texts []text) {
	t := text{step: s.Name, key: key} // its run stays zero if this node does not know it
	i := slices.IndexFunc(texts, func(t text) bool { return t.step == s.Name })
	if i >= 0 {
		t = texts[i]
	}
	m, marked := b.find(key)
	var value string
	mayContinue := (marked || i >= 0) && !b.progress.Enabled // a progress ticket reads no value that was not streamed
	if (s.Streamed || mayContinue) && bytes.HasPrefix(s.Value, []byte(`"`)) && json.Unmarshal(s.Value, &value) == nil {
		if i >= 0 {
			m.len, m.sum = len(t.bytes), t.sum
		}
		if whole := []byte(value); s.Streamed || m.len <= len(whole) && extend(0, whole[:m.len]) == m.sum {
			t.bytes, t.sum = whole, extend(0, whole)
			b.text(&t, true)
			return
		}
	}
	if i >= 0 {
		b.text(&t, false)
	}
}

// text adds the part of t that the reader lacks. If the reader has other text, a reset comes first. Unless t is
// final, it may be behind the reader, who then waits.
func (b *batch) text(t *text, final bool) {
	m, ok := b.find(t.key)
	order := t.run.compare(m.run)
	switch {
	case b.full(), !ok && len(t.bytes) == 0:
		return
	case !ok && !b.doubt:
		m.run = t.run
	case ok && !final && (order < 0 || order == 0 && m.len > len(t.bytes)):
		return
	case !ok, order > 0 && m.run != run{} && m.len > 0, m.len > len(t.bytes), extend(m.sum, t.bytes[m.len:]) != t.sum:
		m = mark{key: t.key, run: t.run}
		b.reset(t.step, m)
	case order > 0:
		m.run = t.run
	}
	for m.len < len(t.bytes) && !b.full() {
		end := min(m.len+eventTextBytes, len(t.bytes))
		for end < len(t.bytes) && !utf8.RuneStart(t.bytes[end]) {
			end++
		}
		part := t.bytes[m.len:end]
		m.len, m.sum = end, extend(m.sum, part)
		b.set(m)
		b.emit(api.StreamEventText, api.StreamText{Step: t.step, Text: string(part)})
	}
}

// reset tells the reader to discard a step's text, unless its mark says that it has none.
func (b *batch) reset(step string, empty mark) {
	m, ok := b.find(empty.key)
	if b.set(empty); !ok || m.len > 0 {
		b.emit(api.StreamEventReset, api.StreamText{Step: step})
	}
}
