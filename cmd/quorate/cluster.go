package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/connect"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/hook"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type clusterView struct {
	apiFlags `embed:""`
	JSON     bool `name:"json" help:"Print JSON."`
}

func printNodes(con console, nodes []api.NodeStatus) {
	printList(con.out, "NODE STATE ROLE LEADS AGENTS API PEER GOSSIP VERSION", nodes, func(n api.NodeStatus) []string {
		state := paint(con.out, green, n.State)
		if n.State != "alive" {
			state = paint(con.out, red, n.State)
		}
		return []string{n.NodeID, state, dash(n.Role), strconv.Itoa(n.Leads), strconv.Itoa(n.Agents), dash(n.APIAddr), dash(n.PeerAddr), dash(n.GossipAddr), n.Version}
	})
	var zones []string
	for _, n := range nodes {
		if n.Zone != "" {
			zones = append(zones, n.NodeID+"="+n.Zone)
		}
	}
	if len(zones) > 0 {
		say(con.out, "zones: %s\n", strings.Join(zones, ", "))
	}
	for _, n := range nodes {
		if n.Role == "gateway" {
			printToAdmit(con, n.NodeID)
		}
	}
}

type statusCmd struct {
	clusterView `embed:""`
	Watch       bool          `short:"w" help:"Keep refreshing the status. On a terminal, redraw in place; otherwise print each change."`
	Every       time.Duration `default:"2s" help:"Polling interval for --watch."`
}

func (*statusCmd) Help() string {
	return "Exits with 1 if the cluster has not formed yet or a shard has no leader. The first line of output lists any leaderless shards. The command waits briefly for an election in progress. Task counts are exact, or marked as partial.\n\nIf a node is cut off from its peers, the status comes from another node, and the last line names the node that is cut off."
}

// Run shows the cluster status. It fails if the cluster has not formed or a shard has no leader.
func (c *statusCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Watch {
		return c.watch(ctx, con)
	}
	v, err := readStatus(ctx, cl)
	for i := 0; err == nil && lacksShards(&v) && i < electionReads; i++ {
		if !ctxtime.Sleep(ctx, electionPause) {
			return ctx.Err()
		}
		if next, err := readStatus(ctx, cl); err == nil {
			v = next
		}
	}
	if err != nil {
		return err
	}
	if c.JSON {
		err = printJSON(con.out, v)
	} else {
		printStatus(con, &v)
		if ids := c.cutOffNodes(ctx, cl.URLs(), &v); len(ids) > 0 {
			say(con.out, "\n%s: %s\n", paint(con.out, yellow, describeCutOff(ids)), cutOffHint)
		}
	}
	if err == nil && v.Phase == "forming" {
		return api.Errorf(503, 5, "not_formed", api.RetryLater, "the cluster is not formed yet: %s", cmp.Or(v.Waiting, "its nodes are about to bootstrap it")).
			WithHint("start the other nodes with --join pointing at one another")
	}
	if lost := leaderless(&v); err == nil && len(lost) > 0 {
		return api.Errorf(503, 5, "no_quorum", api.RetryLater, "no leader for shard %s", strings.Join(lost, ", ")).
			WithHint("start the nodes that are down; if a majority is permanently lost, see `quorate restore --help`")
	}
	return err
}

// The number of polls and the interval between them. Together they allow an election to finish.
const (
	electionReads = 4
	electionPause = 500 * time.Millisecond
)

// leaderless lists the shards without a leader.
func leaderless(v *api.Cluster) (shards []string) {
	for _, s := range v.Shards {
		if s.Leader == "" {
			shards = append(shards, strconv.Itoa(int(s.Shard)))
		}
	}
	return shards
}

func printStatus(con console, v *api.Cluster) {
	w := con.out
	if lost := leaderless(v); len(lost) > 0 {
		say(w, "%s\n", paint(w, red, "NO QUORUM for shard "+strings.Join(lost, ", ")+": its requests fail and the totals omit its tasks; other shards are unaffected"))
	}
	say(w, "cluster %s  %s  %s (answered by %s)\n", v.Cluster, v.ClusterID, v.Phase, v.NodeID)
	if v.Replication != nil {
		say(w, "%s\n", v.Replication.Describe(len(v.Shards)))
	}
	if v.Growth != nil && v.Growth.Stage != "" {
		say(w, "%s\n", v.Growth.Describe())
	}
	printPauses(w, v.Pauses...)
	if v.Format != nil {
		say(w, "%s\n", v.Format.Describe())
	}
	if v.Waiting != "" {
		say(w, "waiting: %s\n", v.Waiting)
	}
	say(w, "\n")
	printNodes(con, v.Nodes)
	if len(v.Shards) > 0 {
		say(w, "\n")
		printList(w, "SHARD KIND LEADER TERM APPLIED CHECKPOINT RECORDS VOTERS LAGGING", v.Shards, func(s api.ShardStatus) []string {
			return []string{strconv.Itoa(int(s.Shard)), s.Kind, cmp.Or(s.Leader, paint(w, red, "none")), strconv.FormatUint(s.Term, 10), strconv.FormatUint(s.Applied, 10),
				strconv.FormatUint(s.Checkpoint, 10), strconv.FormatUint(s.LedgerSize, 10), voters(s), dash(lagging(s))}
		})
	}
	if len(v.Queue) > 0 {
		say(w, "\n")
		printList(w, "CAPABILITY QUEUED LEASED DELAYED OLDEST WORKERS", v.Queue, func(q api.QueueStatus) []string {
			return []string{q.Capability, strconv.Itoa(q.Queued), strconv.Itoa(q.Leased), strconv.Itoa(q.Delayed), fmt.Sprintf("%.1fs", q.OldestSeconds), strconv.Itoa(q.Workers)}
		})
	}
	printDisks(con, v.Nodes)
	printSteals(con, v.Steals)
	say(w, "\ntasks   %s\n", counts(v.Tasks))
	if v.Partial {
		say(w, "        %s\n", paint(w, yellow, v.DescribePartial()))
	}
	if dead := valueOr(v.DeadLetters, 0); dead > 0 {
		say(w, "        %s: quorate task list --dead-letters\n", plural(dead, "dead letter", "dead letters"))
	}
	say(w, "agents  %s\n", counts(v.Agents))
}

// printDisks prints each node's disk usage by component.
func printDisks(con console, nodes []api.NodeStatus) {
	var rows [][]string
	for _, n := range nodes {
		if d := n.Disk; d != nil {
			p, free := &d.Parts, "-"
			if d.FreeBytes >= 0 {
				free = mebibytes(d.FreeBytes)
			}
			rows = append(rows, []string{n.NodeID, mebibytes(p.Log), mebibytes(p.State), mebibytes(p.Journal), mebibytes(p.Hashes + p.Index),
				mebibytes(p.Archive), mebibytes(p.Total), free, mebibytes(d.ReserveBytes)})
		}
	}
	if len(rows) > 0 {
		say(con.out, "\n")
		table(con.out, "DISK-OF LOG STATE JOURNAL HASHES+INDEX ARCHIVE TOTAL FREE RESERVE", rows)
	}
}

// printSteals prints the lane counters, how many tasks were stolen between nodes, and the agents that
// were most affected.
func printSteals(con console, s api.Steals) {
	if s.LaneHits+s.LaneSteals > 0 {
		say(con.out, "\naffinity: %d lane hits, %d lane steals\n", s.LaneHits, s.LaneSteals)
	}
	if len(s.Nodes) == 0 {
		return
	}
	say(con.out, "\n")
	printList(con.out, "STOLEN-FROM BY TASKS", s.Nodes, func(p api.NodeSteals) []string {
		return []string{p.From, p.To, strconv.FormatUint(p.Tasks, 10)}
	})
	say(con.out, "\n")
	printList(con.out, "AGENT STOLE LOST", s.Agents, func(a api.AgentSteals) []string {
		return []string{a.AgentID, strconv.FormatUint(a.Stole, 10), strconv.FormatUint(a.StolenFrom, 10)}
	})
}

// lagging lists the followers that are behind, stuck or diverged.
func lagging(s api.ShardStatus) string {
	list := slices.Clone(s.Lagging)
	for i, id := range list {
		if slices.Contains(s.Stuck, id) {
			list[i] += " (stuck)"
		}
	}
	for _, id := range s.Diverged {
		list = append(list, id+" (diverged)")
	}
	return strings.Join(list, ",")
}

// voters lists a shard's replicas, marking learners with "+". If the shard is moving, the target
// nodes follow "->".
func voters(s api.ShardStatus) string {
	text := strings.Join(s.Voters, ",")
	for _, l := range s.Learners {
		text += ",+" + l
	}
	if s.Moving {
		text += " -> " + strings.Join(s.Placed, ",")
	}
	return dash(text)
}

func counts(m map[string]int) string {
	var parts []string
	for k, n := range m {
		parts = append(parts, fmt.Sprintf("%d %s", n, k))
	}
	slices.Sort(parts)
	return dash(strings.Join(parts, ", "))
}

type doctorCmd struct {
	clusterView `embed:""`
	detailFlag  `embed:""`
}

func (*doctorCmd) Help() string {
	return `Checks each layer of the cluster and suggests a fix for each problem. At a terminal, a healthy layer takes one line; --all lists every check.

A layer also warns while a capability's attempts, handoffs or submissions keep failing: three in a row, or one permanent failure without a recent success. The warning ends with the next success, or after 10 minutes without a failure. Three rejected tokens in 10 minutes are reported too.

The exit code is that of the most serious result:

  1  a layer is broken
  4  a node is down, cut off from its peers, or stopped because its history diverged
  3  permanently failed tasks (dead letters) need review
  0  the cluster is healthy, possibly with warnings`
}

// Exit codes of doctor for a healthy cluster that needs attention.
const (
	exitDeadLetters = 3 // tasks failed permanently
	exitMissing     = 4 // a node is unreachable
)

// Run prints the health report. It fails if the cluster is unhealthy or needs attention.
func (c *doctorCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	d, err := c.readDoctor(ctx, cl)
	if err != nil {
		return err
	}
	d.Checks = slices.Concat(d.Checks, hook.Check(), connect.CheckSettings(), connect.CheckGitHook(ctx), connect.CheckProxy(ctx))
	switch {
	case c.JSON:
		err = printJSON(con.out, d)
	case c.isBrief(con.out):
		printDoctor(con, &api.Doctor{Checks: summarizeChecks(d.Checks)})
	default:
		printDoctor(con, &d)
	}
	if err != nil {
		return err
	}
	if !d.Healthy {
		return api.Errorf(503, 5, "unhealthy", api.RetryLater, "node %s reports a broken layer", d.NodeID)
	}
	for _, x := range d.Checks {
		if x.Name == api.CheckPeers && x.Status == "warn" {
			return exitError{api.Errorf(503, 5, "node_missing", api.RetryLater, "%s", x.Detail).
				WithHint("if the node has stopped, check the end of its log, and keep its data directory until you know why"), exitMissing}
		}
	}
	for _, x := range d.Checks {
		if x.Name == api.CheckDeadLetters && x.Status == "warn" {
			return exitError{api.Errorf(409, 5, "dead_letters", api.RetryNo, "%s", x.Detail).WithHint("%s", x.Hint), exitDeadLetters}
		}
	}
	return nil
}

func printDoctor(con console, d *api.Doctor) {
	colors := map[string]int{"ok": green, "warn": yellow, "fail": red, "off": grey}
	for _, x := range d.Checks {
		say(con.out, "L%d %-13s %s  %-13s %s\n", x.Layer, api.LayerName(x.Layer), paint(con.out, colors[x.Status], fmt.Sprintf("%-4s", x.Status)), x.Name, x.Detail)
		if x.Hint != "" {
			say(con.out, "   %-13s       → %s\n", "", x.Hint)
		}
	}
}
