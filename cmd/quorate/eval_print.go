package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/eval"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

const (
	maxErrorGroups = 10  // distinct errors shown without --wrong
	reasonWidth    = 300 // characters of a reason that are shown
)

func percent(share float64) string { return fmt.Sprintf("%.1f%%", 100*share) }

// printCaseNotes prints how a file of cases was understood.
func printCaseNotes(con console, set *eval.Set) {
	say(con.err, "cases: %d; %s\n", len(set.Cases), strings.Join(set.Notes, "; "))
}

func printRun(con console, r *eval.Report) {
	if r.Scored() {
		say(con.err, "if this run is mis-scored: quorate eval --withdraw %s\n", r.SessionID)
	}
}

// printCases prints the task and the expected value of each case.
func printCases(w io.Writer, set *eval.Set) error {
	for i := range set.Cases {
		err := printJSONLine(w, struct {
			api.TaskSpec
			Expect json.RawMessage `json:"expect,omitempty"`
		}{set.Cases[i].Task, set.Cases[i].Expect})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *evalCmd) show(con console, r *eval.Report, threshold *float64) error {
	if !c.Wrong {
		r.Wrong = nil
	}
	if c.JSON {
		var passed *bool
		if threshold != nil {
			passed = new(r.Scored() && belowThreshold(r, threshold) == nil)
		}
		return printJSON(con.out, struct {
			*eval.Report
			Threshold *float64 `json:"threshold,omitempty"`
			Passed    *bool    `json:"passed,omitempty"`
		}{r, threshold, passed})
	}
	rows := r.Scores
	if r.Total != nil && len(rows) > 1 {
		rows = append(slices.Clone(rows), *r.Total)
	}
	err := printList(con.out, "NAME CORRECT TOTAL SHARE 95%-INTERVAL MEDIAN WRONG ERRORS UNANSWERED", rows, func(s eval.Score) []string {
		median := "-"
		if s.Timed > 0 {
			median = fmt.Sprintf("%.2f s", s.Seconds)
		}
		return []string{s.Name, fmt.Sprint(s.Right), fmt.Sprint(s.Of), percent(s.Share), percent(s.Low) + "–" + percent(s.High), median,
			fmt.Sprint(s.Wrong), fmt.Sprint(s.Errors), fmt.Sprint(s.Unanswered)}
	})
	for _, lines := range [][]string{comparisonLines(r.Comparisons), wrongLines(r.Wrong), errorLines(r.Errors, c.Wrong)} {
		if len(lines) > 0 && err == nil {
			for i := range lines {
				lines[i] = display.EscapeLine(lines[i])
			}
			err = say(con.out, "\n%s\n", display.Lines(strings.Join(lines, "\n")))
		}
	}
	return err
}

func comparisonLines(list []eval.Comparison) (lines []string) {
	for i := range list {
		d := &list[i]
		verdict, basis := "statistically significant", "unpaired: they answered different cases; use --each-agent"
		if !d.Significant {
			verdict = "not " + verdict
		}
		if d.Paired {
			basis = fmt.Sprintf("won %d and lost %d of %d cases, p = %.2g", d.Won, d.Lost, d.Cases, *d.P)
		}
		lines = append(lines, fmt.Sprintf("%s: %+.1f points, interval %+.1f to %+.1f: %s (%s)", d.Name, 100*d.Share, 100*d.Low, 100*d.High, verdict, basis))
	}
	return lines
}

// runLabel identifies one run of a case.
func runLabel(o *eval.Outcome) string {
	label := strings.TrimPrefix(fmt.Sprintf("%s, task %d", o.Name, o.Case), ", ")
	if o.State == "" {
		return label
	}
	return fmt.Sprintf("%s (%s, %s)", label, o.TaskID, o.State)
}

func wrongLines(list []eval.Outcome) (lines []string) {
	for i := range list {
		o := &list[i]
		line := runLabel(o) + ": " + cmp.Or(text.Excerpt(o.Result), "no result")
		if o.Unequal {
			line += ", want " + text.Excerpt(o.Expect)
		} else {
			line += ": " + short(o.Reason, reasonWidth)
		}
		lines = append(lines, line)
	}
	return lines
}

// errorLines returns a line for each distinct error of a candidate or, if all is set, for each task.
func errorLines(list []eval.Outcome, all bool) (lines []string) {
	type group struct{ name, verdict, reason, task string }
	var order []group
	members := map[group][]*eval.Outcome{}
	for i := range list {
		o := &list[i]
		g := group{name: o.Name, verdict: o.Verdict, reason: short(o.Reason, reasonWidth)}
		if all && o.Verdict != eval.Unanswered {
			g.task = o.TaskID
		}
		if members[g] = append(members[g], o); len(members[g]) == 1 {
			order = append(order, g)
		}
	}
	for i, g := range order {
		if i == maxErrorGroups && !all {
			return append(lines, fmt.Sprintf("%d more errors; list them with --wrong", len(order)-i))
		}
		label := runLabel(members[g][0])
		if n := len(members[g]); n > 1 {
			label += fmt.Sprintf(" and %d more", n-1)
		}
		lines = append(lines, fmt.Sprintf("%s: %s: %s", label, g.verdict, g.reason))
	}
	return lines
}

// Progress is redrawn on a terminal. Elsewhere each update is a line, and the interval doubles up to a limit.
const (
	progressRedraw      = 200 * time.Millisecond
	firstProgressLine   = time.Second
	longestProgressWait = 30 * time.Second
)

// evalProgress shows the progress of an evaluation. As a writer, it keeps warnings off the progress line.
type evalProgress struct {
	out   io.Writer
	total int

	mu     sync.Mutex // guards out and the fields below
	counts map[string]int
	done   int
	drawn  bool // the terminal's last line is the progress
}

func newEvalProgress(out io.Writer, total int) *evalProgress {
	return &evalProgress{out: out, total: total, counts: map[string]int{}}
}

func (p *evalProgress) count(verdict string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts[verdict]++
	p.done++
}

// Write implements io.Writer.
func (p *evalProgress) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.erase()
	return p.out.Write(b)
}

func (p *evalProgress) erase() {
	if p.drawn {
		_, _ = io.WriteString(p.out, "\r\x1b[K") // progress is best effort
	}
	p.drawn = false
}

func (p *evalProgress) draw(terminal bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.erase()
	say(p.out, "%d of %d done: %d correct, %d wrong, %d errors", p.done-p.counts[eval.Unanswered], p.total, p.counts[eval.Correct], p.counts[eval.Incorrect], p.counts[eval.Failed]+p.counts[eval.Unscored])
	if p.drawn = terminal; !terminal {
		say(p.out, "\n")
	}
}

// start shows the progress until the returned function is called.
func (p *evalProgress) start() (stop func()) {
	quit, terminal := make(chan struct{}), isTerminal(p.out)
	var running sync.WaitGroup
	running.Go(func() {
		for wait := firstProgressLine; ; wait = min(2*wait, longestProgressWait) {
			if terminal {
				wait = progressRedraw
			}
			select {
			case <-quit:
				return
			case <-time.After(wait):
				p.draw(terminal)
			}
		}
	})
	return func() {
		close(quit)
		running.Wait()
		if p.erase(); !terminal {
			p.draw(false)
		}
	}
}
