package driver

import (
	"bytes"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
)

const (
	// maxLogLine is the length at which an unfinished line of output is logged.
	maxLogLine = 16 << 10
	// maxShortLine limits an activity, a denial or a quoted error, in characters.
	maxShortLine = 300
)

// eventSink passes events from several goroutines to an observer, one at a time.
type eventSink struct {
	mu      sync.Mutex
	observe func(Event) // may be nil
}

func (s *eventSink) send(e Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.observe != nil {
		s.observe(e)
	}
}

func (s *eventSink) log(line string) { s.send(Event{Log: line + "\n"}) }

// lineLog is a writer that logs whole lines, so that streams do not mix within a line and a secret
// is not split before it is redacted. It is not safe for concurrent use.
type lineLog struct {
	events *eventSink
	rest   []byte // the unfinished line
}

func (l *lineLog) Write(b []byte) (int, error) {
	l.rest = append(l.rest, b...)
	end := 0
	if i := bytes.LastIndexByte(b, '\n'); i >= 0 {
		end = len(l.rest) - len(b) + i + 1
	} else if len(l.rest) > maxLogLine {
		for end = len(l.rest) - 1; end > len(l.rest)-utf8.UTFMax && !utf8.RuneStart(l.rest[end]); end-- {
		}
	}
	l.emit(end)
	return len(b), nil
}

// flush logs the unfinished line.
func (l *lineLog) flush() { l.emit(len(l.rest)) }

func (l *lineLog) emit(end int) {
	if end > 0 {
		l.events.log(strings.TrimSuffix(strings.ToValidUTF8(string(l.rest[:end]), "?"), "\n"))
		l.rest = append(l.rest[:0], l.rest[end:]...)
	}
}

// messageTail returns the end of a text as an Outcome.Message.
func messageTail(s string) string {
	t := proc.Tail{Max: MaxMessage}
	_, _ = t.Write([]byte(strings.TrimSpace(s)))
	return t.String()
}

// finalLine returns the last line of a text that is not blank, shortened.
func finalLine(s string) string {
	s = strings.TrimSpace(s)
	return shortLine(s[strings.LastIndexByte(s, '\n')+1:])
}

// shortLine returns the start of a text as one line without control characters.
func shortLine(s string) string {
	s = s[:min(len(s), utf8.UTFMax*(maxShortLine+1))]
	s = strings.Join(strings.FieldsFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
	if r := []rune(s); len(r) > maxShortLine {
		return string(r[:maxShortLine]) + "…"
	}
	return strings.ToValidUTF8(s, "?")
}
