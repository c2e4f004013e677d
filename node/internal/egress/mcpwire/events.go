package mcpwire

import (
	"bufio"
	"bytes"
	"io"
	"slices"
)

// MaxEventBytes limits the events that are read whole, and the lists of tools that are filtered.
const MaxEventBytes = 4 << 20

// EventReader splits a stream of server-sent events. The pieces that it returns add up to the stream.
type EventReader struct {
	from *bufio.Reader

	inLine    bool
	hasField  bool // the current event has more than comments
	afterCR   bool
	oversized bool
}

// NewEventReader returns a reader of the events in a stream.
func NewEventReader(stream io.Reader) *EventReader {
	return &EventReader{from: bufio.NewReader(stream)}
}

// Next returns an event, or a line between events, as soon as it has ended. whole is false for the pieces of an event
// above [MaxEventBytes], and for the unfinished event that comes with an error.
func (r *EventReader) Next() (event Event, whole bool, err error) {
	for len(event) < MaxEventBytes {
		b, err := r.from.ReadByte()
		if err != nil {
			return event, false, err
		}
		event = append(event, b)
		if r.ends(b) {
			whole = !r.oversized
			r.oversized = false
			return event, whole, nil
		}
	}
	r.oversized = true
	return event, false, nil
}

// InOversized reports whether Next has returned the start of an oversized event, but not its end.
func (r *EventReader) InOversized() bool { return r.oversized }

func (r *EventReader) ends(b byte) bool {
	endsCRLF := r.afterCR && b == '\n'
	r.afterCR = b == '\r'
	switch {
	case endsCRLF:
	case b == '\r' || b == '\n':
		r.hasField = r.hasField && r.inLine
		r.inLine = false
	case !r.inLine:
		r.inLine = true
		r.hasField = r.hasField || b != ':'
	}
	return !r.inLine && !r.hasField
}

// Event is the text of a server-sent event.
type Event []byte

// lines yields each line without its line break, and with it.
func (e Event) lines(yield func(line, raw []byte) bool) {
	for {
		end := bytes.IndexAny(e, "\r\n")
		if end < 0 {
			return
		}
		next := end + 1
		if bytes.HasPrefix(e[end:], []byte("\r\n")) {
			next++
		}
		if !yield(e[:end], e[:next]) {
			return
		}
		e = e[next:]
	}
}

// Field returns a field's value: all lines of data, or the last line of another field.
func (e Event) Field(name string) (value []byte, found bool) {
	for line := range e.lines {
		key, text, _ := bytes.Cut(line, []byte(":"))
		if string(key) != name {
			continue
		}
		if found && name == "data" {
			value = append(value, '\n')
		} else {
			value = nil
		}
		value = append(value, bytes.TrimPrefix(text, []byte(" "))...)
		found = true
	}
	return value, found
}

// With returns a copy of a whole event in which an existing field has another value, of one line.
func (e Event) With(name string, value []byte) (edited Event) {
	replaced := false
	for line, raw := range e.lines {
		key, _, _ := bytes.Cut(line, []byte(":"))
		switch {
		case len(line) == 0: // the LF of a final CRLF is in the next piece
			edited = append(edited, raw...)
		case string(key) != name:
			edited = append(append(edited, line...), '\n')
		case !replaced:
			edited = slices.Concat(edited, Event(name+": "), value, Event("\n"))
			replaced = true
		}
	}
	return edited
}
