package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
)

// lines renders the status, clipped to the given columns and rows. The writer to is used only to
// decide whether to use color. If now is zero, values that change on their own are omitted, so that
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
	for _, q := range g.Queue {
		if q.Queued > 0 && q.Workers == 0 && q.OldestSeconds > 10 {
			add(yellow, "quorate agent run --help", "%s: %s, but no agent has this capability", short(q.Capability, 30), plural(q.Queued, "task queued", "tasks queued"))
		}
	}
	if k := g.Tasks["failed"]; k > 0 {
		add(yellow, "quorate task list --state failed", "%s permanently", plural(k, "task failed", "tasks failed"))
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

// spread aligns left and right to the edges of a line. It drops right if both do not fit.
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
