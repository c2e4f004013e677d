package chaos

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/node/api"
)

// progress is a snapshot of the demo's task counts.
type progress struct {
	total       int
	submitted   map[string]bool // submitted task IDs
	counted     map[string]bool // finished task IDs
	ended       int
	running     int
	retries     int // attempts beyond the first
	byAgent     map[string]int
	byNode      map[string]int // task count per node that the agent was connected to when polled
	liveByShard map[uint32]int
}

func newProgress(total int) *progress {
	return &progress{total: total, submitted: map[string]bool{}, counted: map[string]bool{}, byAgent: map[string]int{}, byNode: map[string]int{}}
}

// update applies a poll result and reports whether more tasks have finished.
func (p *progress) update(tasks []api.Task, agents []api.Agent) bool {
	at := map[string]string{}
	for _, a := range agents {
		at[a.AgentID] = a.NodeID
	}
	before := p.ended
	p.running, p.retries, p.liveByShard = 0, 0, map[uint32]int{}
	for _, t := range tasks {
		if !p.submitted[t.TaskID] {
			continue
		}
		p.retries += max(t.Attempts-1, 0)
		if !terminal(t.State) {
			p.liveByShard[shardOf(t.TaskID)]++
			if t.State != "ready" && t.State != "submitted" {
				p.running++
			}
			continue
		}
		if p.counted[t.TaskID] {
			continue
		}
		p.counted[t.TaskID] = true
		p.ended++
		p.byAgent[t.AgentID]++
		if node := at[t.AgentID]; node != "" {
			p.byNode[node]++
		}
	}
	return p.ended > before
}

// Progress display settings.
const (
	barCells     = 40
	lineInterval = 3 * time.Second // time between progress lines when the output is not a terminal
)

// view displays progress. It redraws in place on a terminal, prints periodic lines otherwise, and
// is silent in JSON mode.
type view struct {
	out      io.Writer
	silent   bool
	terminal bool
	drawn    int // lines to erase before the next redraw
	log      *driver.Progress
	lastLine time.Time
}

func newView(out io.Writer, silent bool) *view {
	v := &view{out: out, silent: silent, log: driver.NewProgress(out, silent)}
	if f, ok := out.(*os.File); ok {
		v.terminal = term.IsTerminal(int(f.Fd()))
	}
	return v
}

// logf prints a line that the next redraw does not erase.
func (v *view) logf(format string, args ...any) {
	v.clear()
	v.log.Printf(format, args...)
}

// clear erases the progress display.
func (v *view) clear() {
	if v.drawn > 0 {
		fmt.Fprintf(v.out, "\x1b[%dA\x1b[J", v.drawn)
		v.drawn = 0
	}
}

// show draws the current progress.
func (v *view) show(p *progress, up map[string]bool) {
	if v.silent {
		return
	}
	if !v.terminal {
		if time.Since(v.lastLine) >= lineInterval {
			v.lastLine = time.Now()
			v.logf("%d/%d done, %d running, %d retries; agents: %s; nodes: %s",
				p.ended, p.total, p.running, p.retries, counts(p.byAgent), nodeCounts(p, up))
		}
		return
	}
	v.clear()
	var b strings.Builder
	cells := barCells * p.ended / max(p.total, 1)
	fmt.Fprintf(&b, "%6.1fs  [%s%s] %d/%d, %d running, %d retries\n", time.Since(v.log.Began).Seconds(),
		strings.Repeat("█", cells), strings.Repeat("·", barCells-cells), p.ended, p.total, p.running, p.retries)
	fmt.Fprintf(&b, "         agents: %s\n", counts(p.byAgent))
	fmt.Fprintf(&b, "         nodes:  %s\n", nodeCounts(p, up))
	v.drawn = strings.Count(b.String(), "\n")
	_, _ = io.WriteString(v.out, b.String())
}

func nodeCounts(p *progress, up map[string]bool) string {
	var parts []string
	for _, id := range slices.Sorted(maps.Keys(up)) {
		s := fmt.Sprintf("%s %d", id, p.byNode[id])
		if !up[id] {
			s += " (down)"
		}
		parts = append(parts, s)
	}
	return strings.Join(parts, ", ")
}
