package chaos

import (
	"context"
	"encoding/json"
	"errors"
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
	lineInterval = 2 * time.Second // time between progress lines when the output is not a terminal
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

// tally counts task outcomes and computes the longest gap between completions around the kill.
func (d *demo) tally(tasks []api.Task) {
	byID := map[string]api.Task{}
	for _, t := range tasks {
		byID[t.TaskID] = t
	}
	var ends []time.Time
	for _, id := range d.ids {
		t, ok := byID[id]
		switch {
		case !ok:
			d.rep.Missing++
			continue
		case t.State != "completed":
			d.rep.Failed++
		default:
			d.rep.Completed++
			var res workResult
			if json.Unmarshal(t.Result, &res) == nil {
				d.rep.Findings += res.Findings
			}
		}
		d.rep.Extra += max(t.Attempts-1, 0)
		if t.CompletedAt != nil {
			ends = append(ends, *t.CompletedAt)
		}
	}
	if !d.kill.At.IsZero() {
		d.rep.GapSeconds = gapAround(ends, d.kill.At).Seconds()
	}
}

// gapWindow is the period after the kill in which gaps between completions are measured.
const gapWindow = 10 * time.Second

// gapAround returns the longest gap between two completions that overlaps the gapWindow after the kill.
func gapAround(ends []time.Time, kill time.Time) (longest time.Duration) {
	slices.SortFunc(ends, time.Time.Compare)
	for i := 1; i < len(ends); i++ {
		if ends[i].Before(kill) || ends[i-1].After(kill.Add(gapWindow)) {
			continue
		}
		longest = max(longest, ends[i].Sub(ends[i-1]))
	}
	return longest
}

// verify verifies every node's ledger. It returns an error if a task was lost or a ledger is
// invalid or different.
func (d *demo) verify(ctx context.Context) error {
	ledgers, err := driver.VerifyLedgers(ctx, d.nodes, driver.Timeout)
	if err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	d.rep.Verified, d.rep.EqualHeads, d.rep.Records = ledgers.Valid(), ledgers.Equal(), ledgers.Records()
	var errs []error
	if d.rep.Missing+d.rep.Failed > 0 {
		errs = append(errs, fmt.Errorf("chaos: %d tasks are missing and %d failed", d.rep.Missing, d.rep.Failed))
	}
	if !d.rep.Verified {
		errs = append(errs, errors.New("chaos: ledger verification failed"))
	}
	if !d.rep.EqualHeads {
		errs = append(errs, errors.New("chaos: the ledgers differ"))
	}
	return errors.Join(errs...)
}

// shutDown shuts the cluster down or, with Keep, adds its addresses to the report.
func (d *demo) shutDown(ctx context.Context) {
	if !d.cfg.Keep || ctx.Err() != nil || !d.counted {
		d.cluster.Close()
		return
	}
	for _, p := range d.cluster.Processes() {
		d.rep.PIDs = append(d.rep.PIDs, p.PID())
	}
	d.rep.APIs, d.rep.Dir = d.cluster.URLs(), d.cluster.Dir()
	d.cluster.Release()
}

// printDemo prints the report.
func printDemo(out io.Writer, r DemoReport, passed bool) {
	line := func(name, format string, args ...any) {
		fmt.Fprintf(out, "  %-34s %s\n", name, fmt.Sprintf(format, args...))
	}
	fmt.Fprintf(out, "\n%d packages, %.1f s\n", r.Packages, r.Seconds)
	line("submitted", "%d", r.Submitted)
	line("completed", "%d", r.Completed)
	if r.Failed+r.Missing > 0 {
		line("LOST", "%d failed, %d missing", r.Failed, r.Missing)
	}
	line("go vet and gofmt findings", "%d", r.Findings)
	line("retries", "%d", r.Extra)
	line("completed by agent", "%s", counts(r.ByAgent))
	line("completed through node", "%s", counts(r.ByNode))
	if r.Killed != "" {
		line("killed and restarted", "%s, leader of shards %v", r.Killed, r.KilledShards)
		line("failover time", "%.2f s", r.LedAgain)
		line("longest gap around the kill", "%.2f s without a completion", r.GapSeconds)
	}
	line("deploy with agent crash", "%d on the target; in doubt after %.0f ms, resolved as %s after %.0f ms", r.Deploy.Deploys, r.Deploy.InDoubt, r.Deploy.State, r.Deploy.Settled)
	line("same deploy, repeated", "%s", r.Deploy.Again)
	line("release without a certificate", "%s", r.Refused)
	line("release after certification", "%s: %s", r.Certificate, r.Accepted)
	line("ledger", "%d records, verified on all nodes: %s, heads equal: %s", r.Records, yes(r.Verified), yes(r.EqualHeads))
	if passed {
		fmt.Fprintf(out, "\nPASSED: %d of %d tasks completed although leader %s was killed, and all ledgers agree\n", r.Completed, r.Submitted, r.Killed)
		fmt.Fprintln(out, "nothing was lost")
	}
	if len(r.PIDs) == 0 {
		return
	}
	fmt.Fprintf(out, "\nThe cluster is still running. To use it:\n  export QUORATE_API=%s\n", strings.Join(r.APIs, ","))
	fmt.Fprint(out, "  bin/quorate status\n  bin/quorate task list --limit 5\n  bin/quorate ledger verify\n")
	pids := strings.Trim(fmt.Sprint(r.PIDs), "[]")
	fmt.Fprintf(out, "To stop it:\n  kill %s\n  rm -rf %s\n", pids, r.Dir)
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "NO"
}

// counts renders a map of counts in key order.
func counts(m map[string]int) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%s %d", k, m[k]))
	}
	return strings.Join(parts, ", ")
}
