package execagent

import (
	"bytes"
	"io"
)

// lastLine is a writer that keeps the last line that is not blank, and writes all earlier lines to a log.
// It buffers at most two lines of MaxResultBytes each; the rest of a longer line is dropped.
type lastLine struct {
	log           io.Writer
	last, current *head
}

func newLastLine(log io.Writer) *lastLine {
	return &lastLine{log: log, last: &head{limit: MaxResultBytes}, current: &head{limit: MaxResultBytes}}
}

// Write implements io.Writer.
func (l *lastLine) Write(p []byte) (int, error) {
	for piece := range bytes.Lines(p) {
		text, ended := bytes.CutSuffix(piece, []byte("\n"))
		if _, _ = l.current.Write(text); ended { // a head never fails
			l.endLine()
		}
	}
	return len(p), nil
}

func (l *lastLine) endLine() {
	if l.current.over || len(bytes.TrimSpace(l.current.buf.Bytes())) > 0 {
		if l.last.bytes > 0 {
			l.last.buf.WriteByte('\n')
			_, _ = l.log.Write(l.last.buf.Bytes()) // the log is best effort
		}
		l.last, l.current = l.current, l.last
	}
	l.current.buf.Reset()
	l.current.bytes, l.current.over = 0, false
}

// result returns the last line. Call it after the command has exited.
func (l *lastLine) result() *head {
	l.endLine()
	return l.last
}
