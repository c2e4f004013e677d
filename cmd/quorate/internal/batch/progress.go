package batch

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// Intervals between two counters.
const (
	terminalInterval = 200 * time.Millisecond
	logInterval      = 10 * time.Second
)

// Terminal control sequences.
const (
	eraseLine = "\r\x1b[K"
	wrapOff   = "\x1b[?7l"
	wrapOn    = "\x1b[?7h"
)

// maxShownLine limits how much of a line a failure quotes.
const maxShownLine = 200

// Counts describes the distinct lines of one invocation.
type Counts struct {
	Total     int
	Earlier   int // completed by earlier invocations
	Completed int // completed by this one
	Failed    int
	Repeats   int // lines that equal an earlier line; not part of Total
}

// Incomplete returns the number of lines that a repeat would run.
func (c Counts) Incomplete() int { return c.Total - c.Earlier - c.Completed }

// String returns the summary, such as "199 of 200 completed, 1 failed".
func (c Counts) String() string {
	s := fmt.Sprintf("%d of %d completed", c.Earlier+c.Completed, c.Total)
	if c.Earlier > 0 {
		s += fmt.Sprintf(" (%d earlier)", c.Earlier)
	}
	if c.Failed > 0 {
		s += fmt.Sprintf(", %d failed", c.Failed)
	}
	return s
}

// counter returns the line of progress. The time left assumes that jobs keep finishing at this invocation's rate.
func counter(c Counts, running int, elapsed time.Duration) string {
	s := fmt.Sprintf("%v, %d running", c, running)
	finished := c.Completed + c.Failed
	if finished == 0 {
		return s
	}
	left := elapsed / time.Duration(finished) * time.Duration(c.Incomplete()-c.Failed)
	return fmt.Sprintf("%s, %v left", s, max(left.Round(time.Second), time.Second))
}

// progress writes to standard error. At a terminal, the counter is redrawn below all other text. Writes are best effort.
type progress struct {
	out      io.Writer
	terminal bool
	began    time.Time

	mu      sync.Mutex // guards out and the fields below
	counts  Counts
	running int
	drawn   bool // the counter is on the terminal's last line
}

// follow shows the counter until ctx ends, and explains an interruption.
func (p *progress) follow(ctx context.Context, interrupted <-chan struct{}) {
	interval := logInterval
	if p.terminal {
		interval = terminalInterval
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	ticks := ticker.C
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
			p.draw()
		case <-interrupted:
			interrupted = nil
			ticks = nil
			p.mu.Lock()
			p.erase()
			display.Say(p.out, "interrupted: waiting for the running jobs (%d); press Ctrl-C again to stop them\n", p.running)
			p.mu.Unlock()
		}
	}
}

func (p *progress) draw() {
	p.mu.Lock()
	defer p.mu.Unlock()
	line := counter(p.counts, p.running, time.Since(p.began))
	if !p.terminal {
		display.Say(p.out, "%s\n", line)
		return
	}
	_, _ = io.WriteString(p.out, eraseLine+wrapOff+line+wrapOn) // a wrapped line could not be erased
	p.drawn = true
}

// erase removes the counter. Call it with mu held.
func (p *progress) erase() {
	if p.drawn {
		_, _ = io.WriteString(p.out, eraseLine)
		p.drawn = false
	}
}

// report prints a job's standard error and its failure in one piece. Either may be absent.
func (p *progress) report(j *job, stderr *spool, failure string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if stderr != nil && stderr.size > 0 {
		p.erase()
		w := &lineEnder{out: p.out}
		_, _ = io.Copy(w, stderr.content())
		w.end()
	}
	if failure != "" {
		p.erase()
		display.Say(p.out, "line %d (%s) failed: %s\n", j.number, strconv.Quote(display.Truncate(j.line, maxShownLine)), failure)
	}
}

func (p *progress) countRunning(change int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running += change
}

func (p *progress) countCompleted() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts.Completed++
}

func (p *progress) countFailed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts.Failed++
}

// end removes the counter, and returns the final counts.
func (p *progress) end() Counts {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.erase()
	return p.counts
}

// lineEnder is a writer that can end its last line, so that the counter does not overwrite it.
type lineEnder struct {
	out  io.Writer
	open bool
}

// Write implements io.Writer.
func (l *lineEnder) Write(p []byte) (int, error) {
	if len(p) > 0 {
		l.open = p[len(p)-1] != '\n'
	}
	return l.out.Write(p)
}

func (l *lineEnder) end() {
	if l.open {
		display.Say(l.out, "\n")
	}
}
