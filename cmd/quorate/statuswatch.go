package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	pollRetryTime    = 3 * time.Second        // how long a poll retries before the cluster is shown as unreachable
	minWatchInterval = 200 * time.Millisecond // minimum polling interval
	redrawInterval   = time.Second            // redraw interval, which keeps the clock ticking
	plainColumns     = 80                     // size used when the output is not a terminal
	plainRows        = 200
)

// watch polls the cluster until ctx is done. On a terminal it redraws the status in place; on any other
// output it prints the status whenever it changes. The client fails over if a node goes down.
func (c *statusCmd) watch(ctx context.Context, con console) error {
	if c.Every < minWatchInterval {
		return usageError{fmt.Errorf("--every %v: want at least %v", c.Every, minWatchInterval)}
	}
	cl, err := c.clientWithRetry(pollRetryTime)
	if err != nil {
		return err
	}
	defer cl.Close()
	g, err := c.firstSnapshot(ctx, cl)
	if err != nil {
		return err
	}
	var to interface{ show(*statusSnapshot) error } = &printer{out: con.out, json: c.JSON}
	if !c.JSON && isTerminal(con.out) && os.Getenv("TERM") != "dumb" {
		s := &screen{out: con.out.(*os.File)}
		defer s.close(g)
		to = s
	}
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	snapshots := make(chan *statusSnapshot)
	running.Go(func() {
		for ctxtime.Sleep(ctx, c.Every) {
			next := pollStatus(ctx, cl)
			select {
			case <-ctx.Done():
				return
			case snapshots <- &next:
			}
		}
	})
	clock := time.NewTicker(redrawInterval)
	defer clock.Stop()
	for {
		if err := to.show(g); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-clock.C:
		case next := <-snapshots:
			if isPermanent(next.err) {
				return next.err
			}
			g.update(next)
		}
	}
}

// firstSnapshot polls until a node responds. It fails on a permanent error or after --patience.
func (c *statusCmd) firstSnapshot(ctx context.Context, cl *client.Client) (*statusSnapshot, error) {
	for began := time.Now(); ; {
		g := pollStatus(ctx, cl)
		if g.err == nil || ctx.Err() != nil || isPermanent(g.err) || c.Patience > 0 && time.Since(began) >= c.Patience {
			return &g, g.err
		}
	}
}

// statusSnapshot is a snapshot of the cluster status.
type statusSnapshot struct {
	api.Cluster
	at  time.Time
	err error // set if the latest attempt to refresh the snapshot failed
}

func pollStatus(ctx context.Context, cl *client.Client) statusSnapshot {
	ctx, cancel := context.WithTimeout(ctx, 3*pollRetryTime) // leaves time to fail over from a hung node
	defer cancel()
	v, err := readStatus(ctx, cl)
	return statusSnapshot{v, time.Now(), err}
}

// update replaces g with a newer snapshot. If that poll failed, g keeps its data and records the error.
func (g *statusSnapshot) update(next *statusSnapshot) {
	if next.err != nil {
		g.err = next.err
		return
	}
	*g = *next
}

// printer prints the status whenever it changes.
type printer struct {
	out  io.Writer
	json bool
	last string
}

func (p *printer) show(g *statusSnapshot) error {
	stable := strings.Join(g.lines(p.out, plainColumns, plainRows, time.Time{}), "\n")
	if stable == p.last {
		return nil
	}
	again := p.last != ""
	p.last = stable
	if p.json {
		if g.err != nil {
			return nil // no new status to print
		}
		return printJSONLine(p.out, g.Cluster)
	}
	text := strings.Join(g.lines(p.out, plainColumns, plainRows, time.Now()), "\n") + "\n"
	if again {
		text = "\n" + text
	}
	_, err := io.WriteString(p.out, text)
	return err
}

// screen draws on the terminal's alternate screen, which preserves the previous contents.
type screen struct {
	out  *os.File
	open bool
}

func (s *screen) size() (columns, rows int) {
	columns, rows, err := term.GetSize(int(s.out.Fd()))
	if err != nil || columns < 1 || rows < 1 {
		return plainColumns, 24
	}
	return columns, rows
}

// A view renders itself as at most rows lines of the given width.
type view interface {
	lines(to io.Writer, columns, rows int, now time.Time) []string
}

func (s *screen) show(g *statusSnapshot) error { return s.draw(g) }

func (s *screen) draw(g view) error {
	var b bytes.Buffer
	if !s.open {
		s.open = true
		b.WriteString("\x1b[?1049h\x1b[?25l")
	}
	b.WriteString("\x1b[H")
	columns, rows := s.size()
	for i, l := range g.lines(s.out, columns, rows, time.Now()) {
		if i > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString(l + "\x1b[K")
	}
	b.WriteString("\x1b[J")
	_, err := s.out.Write(b.Bytes())
	return err
}

// close restores the terminal and prints the final status.
func (s *screen) close(g view) {
	if !s.open {
		return
	}
	columns, rows := s.size()
	_, _ = io.WriteString(s.out, "\x1b[?25h\x1b[?1049l"+strings.Join(g.lines(s.out, columns, rows, time.Now()), "\n")+"\n")
}

// lines renders the status, clipped to the given columns and rows. It writes nothing: the writer only
// decides whether to use color. If now is the zero time, values that change with time are omitted, so that
// two renderings can be compared.
func (g *statusSnapshot) lines(to io.Writer, columns, rows int, now time.Time) []string {
	var out []string
	add := func(l string) { out = append(out, clip(l, columns)) }
	up := 0
	for _, n := range g.Nodes {
		if n.State == "alive" {
			up++
		}
	}
	name := fmt.Sprintf("%s: %d of %d nodes", display.EscapeLine(g.Cluster.Cluster), up, len(g.Nodes))
	if now.IsZero() {
		add(name)
	} else {
		add(spread(name+", reported by "+display.EscapeLine(g.NodeID), now.UTC().Format("15:04:05")+" UTC", columns))
	}
	if g.err != nil {
		since := ""
		if !now.IsZero() {
			since = " since " + g.at.UTC().Format("15:04:05") + ": " + display.EscapeLine(g.err.Error())
		}
		add(paint(to, red, "No node reachable"+since))
	}
	if g.Waiting != "" {
		add("waiting: " + display.EscapeLine(g.Waiting))
	}
	add("")
	problems := g.problems(to)
	if len(problems) == 0 && g.Phase == "member" {
		add("Nothing needs attention.")
	}
	rest := g.tables(to, columns, now)
	if space := max(rows-len(out)-min(len(rest), 9), 1); len(problems) > space {
		problems = append(problems[:space-1], [2]string{fmt.Sprintf("and %d more", len(problems)-space+1), "quorate doctor"})
	}
	for _, n := range problems {
		add(spread(n[0], paint(to, grey, n[1]), columns))
	}
	for _, l := range rest {
		add(l)
	}
	if len(out) > rows {
		out = append(out[:rows-1], clip(fmt.Sprintf("%d more lines: see quorate status", len(out)-rows+1), columns))
	}
	return out
}

// problems returns the problems that need attention, most severe first, each with a command that shows
// details.
func (g *statusSnapshot) problems(to io.Writer) (list [][2]string) {
	add := func(color int, command, format string, args ...any) {
		list = append(list, [2]string{paint(to, color, fmt.Sprintf(format, args...)), command})
	}
	for _, s := range leaderless(&g.Cluster) {
		add(red, "quorate doctor", "shard %s has no leader: its tasks are stalled", s)
	}
	for _, s := range g.Shards {
		for _, id := range s.Diverged {
			add(red, "quorate doctor", "%s has a diverged replica of shard %d", display.EscapeLine(id), s.Shard)
		}
	}
	for _, n := range g.Nodes {
		switch d := n.Disk; {
		case n.State != "alive":
			add(red, "quorate doctor", "%s is unreachable", short(n.NodeID, 40))
		case d != nil && d.Low:
			add(red, "quorate doctor", "%s rejects new tasks: its disk is almost full", display.EscapeLine(n.NodeID))
		case d != nil && d.Stalled:
			add(yellow, "quorate doctor", "%s writes its log too slowly", display.EscapeLine(n.NodeID))
		}
	}
	if k := g.Tasks["unknown"]; k > 0 {
		add(yellow, "quorate task list --state unknown", "%s in doubt", plural(k, "task is", "tasks are"))
	}
	if k := g.Tasks["awaiting_approval"]; k > 0 {
		add(yellow, "quorate task list --state awaiting_approval", "%s awaiting approval", plural(k, "task is", "tasks are"))
	}
	for _, q := range g.AllUnserved() {
		agent := "agent"
		if q.FleetID != "" && q.FleetID != api.DefaultFleet {
			agent += " of fleet " + short(q.FleetID, 20)
		}
		if q.OldestSeconds > 10 {
			add(yellow, "quorate agent run --help", "%s: %s, but no %s has this capability", short(q.Capability, 30), plural(q.Queued, "task queued", "tasks queued"), agent)
		}
	}
	failed, filter := g.Tasks["failed"], "--state failed" // an older node does not count dead letters
	if g.DeadLetters != nil {
		failed, filter = *g.DeadLetters, "--dead-letters"
	}
	if failed > 0 {
		add(yellow, "quorate task list "+filter, "%s permanently", plural(failed, "task failed", "tasks failed"))
	}
	if k := g.Agents[api.AgentUnresponsive]; k > 0 {
		add(yellow, "quorate agent list", "%s unresponsive", plural(k, "agent is", "agents are"))
	}
	return list
}

// stages maps task states to display labels, in lifecycle order.
var stages = [][2]string{{"submitted", "delayed"}, {"ready", "queued"}, {"assigned", "assigned"}, {"running", "running"}, {"rolling_back", "rolling back"}, {"completed", "completed"},
	{"rolled_back", "rolled back"}, {"cancelled", "cancelled"}, {"timed_out", "timed out"}}

// tables renders the task and agent counts and the node and queue tables.
func (g *statusSnapshot) tables(to io.Writer, columns int, now time.Time) []string {
	var b bytes.Buffer
	var tasks, agents []string
	for _, s := range stages {
		if k := g.Tasks[s[0]]; k > 0 || s[0] == "ready" || s[0] == "running" {
			tasks = append(tasks, strconv.Itoa(k)+" "+s[1])
		}
	}
	for _, s := range []string{api.AgentHealthy, api.AgentUnresponsive, api.AgentOffline} {
		if k := g.Agents[s]; k > 0 || s == api.AgentHealthy {
			agents = append(agents, strconv.Itoa(k)+" "+s)
		}
	}
	var noLeader []string
	for _, s := range g.Shards {
		if s.Leader == "" && s.Kind != "control" {
			noLeader = append(noLeader, strconv.Itoa(int(s.Shard)))
		}
	}
	if len(noLeader) > 0 {
		tasks = append(tasks, "no data for shard "+strings.Join(noLeader, ", "))
	}
	say(&b, "\nTASKS   %s\nAGENTS  %s\n\n", strings.Join(tasks, "   "), strings.Join(agents, "   "))
	var nodes [][]string
	for _, n := range slices.SortedFunc(slices.Values(g.Nodes), func(a, b api.NodeStatus) int { return cmp.Compare(a.NodeID, b.NodeID) }) {
		free := "-"
		if n.Disk != nil && n.Disk.FreeBytes >= 0 && !now.IsZero() {
			free = fmt.Sprintf("%.1f GiB", float64(n.Disk.FreeBytes)/(1<<30))
		}
		state := n.State
		if state != "alive" {
			state = paint(to, red, state)
		}
		nodes = append(nodes, []string{short(n.NodeID, 24), state, dash(n.Role), strconv.Itoa(n.Leads), strconv.Itoa(n.Agents), free, short(n.Version, 20)})
	}
	table(&b, "NODE STATE ROLE LEADS AGENTS DISK-FREE VERSION", nodes)
	queue := slices.DeleteFunc(slices.Clone(g.Queue), func(q api.QueueStatus) bool { return q.Queued+q.Leased+q.Delayed == 0 })
	slices.SortStableFunc(queue, func(a, b api.QueueStatus) int { return cmp.Compare(b.Queued, a.Queued) })
	var rows [][]string
	for _, q := range queue {
		oldest := "-"
		if q.Queued > 0 && !now.IsZero() {
			oldest = time.Duration(q.OldestSeconds * float64(time.Second)).Round(time.Second).String()
		}
		rows = append(rows, []string{short(q.Capability, max(columns-44, 12)), strconv.Itoa(q.Queued), strconv.Itoa(q.Leased), strconv.Itoa(q.Delayed), oldest, strconv.Itoa(q.Workers)})
	}
	if len(rows) > 0 {
		b.WriteByte('\n')
		table(&b, "CAPABILITY QUEUED LEASED DELAYED OLDEST AGENTS", rows)
	}
	return strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
}

func plural(n int, one, more string) string {
	if n == 1 {
		return "1 " + one
	}
	return strconv.Itoa(n) + " " + more
}

// spread returns a line with one string at its left edge and one at its right. If they do not both fit, it
// omits the right one.
func spread(left, right string, columns int) string {
	gap := columns - width(left) - width(right)
	if gap < 2 {
		return left
	}
	return left + strings.Repeat(" ", gap) + right
}

// clip truncates s to the given width, preserving color escapes.
func clip(s string, columns int) string {
	if width(s) <= columns {
		return s
	}
	var b strings.Builder
	n, colored := 0, false
	for len(s) > 0 {
		if at := escape.FindStringIndex(s); at != nil && at[0] == 0 {
			b.WriteString(s[:at[1]])
			s, colored = s[at[1]:], s[:at[1]] != "\x1b[0m"
			continue
		}
		r := []rune(s[:min(len(s), 4)])[0]
		if n += cell(r); n >= columns {
			break
		}
		b.WriteRune(r)
		s = s[len(string(r)):]
	}
	b.WriteString("…")
	if colored {
		b.WriteString("\x1b[0m")
	}
	return b.String()
}

// isPermanent reports whether a retry cannot cure err, as with an expired token.
func isPermanent(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Retry == api.RetryNo
}
