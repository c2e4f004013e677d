package main

import (
	"io"
	"strings"
	"time"
)

const (
	progressBarWidth    = 30
	progressLogInterval = 5 * time.Second
)

// progressBar redraws one line of a terminal. Elsewhere it prints a line now and then, unless errors are JSON.
type progressBar struct {
	out      io.Writer
	label    string
	wantJSON bool
	printed  time.Time
}

func newProgressBar(con console, label string, wantJSON bool) *progressBar {
	return &progressBar{out: con.err, label: label, wantJSON: wantJSON, printed: time.Now()}
}

// show displays the progress. A total of 0 is unknown.
func (p *progressBar) show(done, total int) {
	if !isTerminal(p.out) {
		if p.wantJSON || time.Since(p.printed) < progressLogInterval {
			return
		}
		p.printed = time.Now()
		defer say(p.out, "\n")
	}
	p.erase()
	if total == 0 {
		say(p.out, "%s %d", p.label, done)
		return
	}
	filled := min(done, total) * progressBarWidth / total
	say(p.out, "%s [%s%s] %d of %d", p.label, strings.Repeat("#", filled), strings.Repeat("-", progressBarWidth-filled), done, total)
}

func (p *progressBar) erase() {
	if isTerminal(p.out) {
		_, _ = io.WriteString(p.out, "\r\x1b[K") // progress is best effort
	}
}
