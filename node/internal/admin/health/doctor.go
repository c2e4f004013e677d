package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/schedule/cron"
)

// Doctor runs the health checks of every layer, and returns their results with hints. For a caller
// that may not access every fleet, it omits the results that can name the objects of other fleets.
func (n *Health) Doctor(ctx context.Context) (api.Doctor, error) {
	results, err := n.check(ctx)
	d := api.Doctor{Healthy: true, NodeID: n.ID.NodeID}
	for _, r := range results {
		d.Healthy = d.Healthy && r.Status != route.CheckFail
		d.Checks = append(d.Checks, r.DoctorCheck)
	}
	slices.SortStableFunc(d.Checks, func(a, b api.DoctorCheck) int { return a.Layer - b.Layer })
	return d, err
}

// result is the result of a check, with the values that only metrics need.
type result struct {
	api.DoctorCheck
	check string // the name without its object
	tasks int
}

// mayRead reports whether a caller may read a result about a fleet. A result without one can reveal any fleet.
func mayRead(caller api.Caller, fleet string) bool {
	return !caller.Confined() || fleet != "" && caller.Sees(fleet)
}

func (n *Health) check(ctx context.Context) (results []result, err error) {
	c, nodes, err := n.cluster(ctx, statsRequest{Survey: true})
	if err != nil {
		return nil, err
	}
	add := func(layer int, name, status, hint, format string, args ...any) {
		subject, args := route.CutSubject(args)
		x := api.DoctorCheck{Layer: layer, Name: name, Status: status, Detail: fmt.Sprintf(format, args...), FleetID: subject.Fleet, Code: subject.Code}
		if severities[status] > 0 {
			x.Hint = hint
		}
		if subject.Object != "" {
			x.Name += " " + subject.Object
		}
		results = append(results, result{x, name, subject.Tasks})
	}
	parts, _ := disjointCounts(nodes, uint32(len(c.Shards)))
	var streaks []streak.Streak
	for _, s := range nodes {
		streaks = append(streaks, s.Streaks...)
	}
	n.checkStreaks(ctx, streaks, add)
	n.checkTasks(ctx, &c, mergeSurveys(parts, c.Queue), add)
	n.checkMismatches(ctx, &c, add)
	n.checkPeers(&c, add)
	checkCertificates(&c, n.Cfg.Clock.Wall(), add)
	n.checkNetwork(add)
	n.checkLinks(ctx, add)
	checkDiscovery(&c, n.stoppedAgents(api.CallerOf(ctx)), add)
	checkCoordination(&c, add)
	checkReplicas(&c, add)
	n.checkPlacement(&c, add)
	checkTolerance(&c, add)
	checkZones(&c, add)
	checkFormat(c.Format, add)
	checkDisks(&c, add)
	n.checkMemory(add)
	n.checkCapacity(add)
	n.members.CheckChanges(ctx, add)
	n.members.CheckGrowth(c.Growth, add)
	n.checkClocks(add)
	add(route.LayerCoordination, "time zones", route.CheckOK, "", "schedules use tzdata %s", cron.ZoneVersion())
	caller := api.CallerOf(ctx)
	addVisible := func(layer int, name, status, hint, format string, args ...any) {
		if subject, _ := route.CutSubject(args); mayRead(caller, subject.Fleet) {
			add(layer, name, status, hint, format, args...)
		}
	}
	n.checkTokens(addVisible)
	n.checkStuck(addVisible)
	if !caller.Confined() {
		err = n.checkAllFleets(ctx, add)
		return dropContradictions(results), err
	}
	for _, s := range n.Checkers { // so that a team can look up each of its alerts
		s.Check(ctx, addVisible)
	}
	return dropContradictions(results), nil
}

// checkAllFleets runs the checks that read the data of every fleet.
func (n *Health) checkAllFleets(ctx context.Context, add route.AddCheck) error {
	n.checkWildcards(add)
	n.checkPacks(add)
	if err := n.checkLedger(ctx, add); err != nil {
		return err
	}
	n.members.CheckHistories(ctx, add)
	n.checkVerificationPeriod(add)
	n.audit.CheckArchive(add)
	for _, s := range n.Checkers {
		s.Check(ctx, add)
	}
	return nil
}

// checkPeers checks that this node can reach the others.
func (n *Health) checkPeers(c *api.Cluster, add route.AddCheck) {
	var gone []string
	for _, x := range c.Nodes {
		if x.State != "alive" {
			gone = append(gone, x.NodeID)
		}
	}
	switch {
	case len(gone) == 0:
		how := ""
		if n.Cfg.Secret != nil {
			how = ", over TLS"
		}
		add(route.LayerCommunication, api.CheckPeers, route.CheckOK, "", "all %d nodes reachable from %s%s", len(c.Nodes), n.ID.NodeID, how)
	case len(gone)*2 < len(c.Nodes):
		add(route.LayerCommunication, api.CheckPeers, route.CheckWarn, "restart the node with its own data directory; it either catches up automatically or stops with an error", "not reachable: %s", strings.Join(gone, ", "))
	default:
		add(route.LayerCommunication, api.CheckPeers, route.CheckFail, "a majority must be up: start the missing nodes with their own data directories", "not reachable: %s", strings.Join(gone, ", "))
	}
}

// stoppedAgents returns how many of the offline agents in the caller's status were told to stop.
func (n *Health) stoppedAgents(caller api.Caller) (count int) {
	var stopped []control.Agent
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if directory.IsStopped(a) {
				stopped = append(stopped, *a)
			}
		})
	})
	links := n.sites.Index()
	for i := range stopped {
		home := n.fleets.HomeOf(&stopped[i])
		visible := !caller.Confined() || home.VisibleTo(&caller)
		if visible && links.OfAgent(stopped[i].ID) == nil {
			count++
		}
	}
	return count
}

// checkDiscovery checks that all agents are responsive, except those that were stopped.
func checkDiscovery(c *api.Cluster, stopped int, add route.AddCheck) {
	total := 0
	for _, k := range c.Agents {
		total += k
	}
	sick := c.Agents[api.AgentUnresponsive] + max(c.Agents[api.AgentOffline]-stopped, 0)
	if sick > 0 {
		add(route.LayerDiscovery, "agents", route.CheckWarn, "find them with quorate agent list, and deregister those that will not return", "%d of %d agents unresponsive or offline", sick, total)
		return
	}
	add(route.LayerDiscovery, "agents", route.CheckOK, "", "%d agents registered, none unresponsive", total)
}

// checkCoordination checks that every shard has a leader and up-to-date replicas.
func checkCoordination(c *api.Cluster, add route.AddCheck) {
	var headless, lagging, stuck []string
	for _, s := range c.Shards {
		if s.Leader == "" {
			headless = append(headless, ShardName(s.Shard))
		}
		if len(s.Stuck) > 0 {
			stuck = append(stuck, fmt.Sprintf("%d (%s)", s.Shard, strings.Join(s.Stuck, ", ")))
		}
		if len(s.Lagging) > 0 {
			lagging = append(lagging, fmt.Sprintf("%d (%s)", s.Shard, strings.Join(s.Lagging, ", ")))
		}
	}
	switch {
	case len(headless) > 0:
		add(route.LayerCoordination, "consensus", route.CheckFail, "a majority of each shard's replicas must be up and connected; a replica that lost the end of its log cannot vote at first, so run the doctor on each node (--api)", "no leader: shard %s", strings.Join(headless, ", "))
	case len(stuck) > 0:
		add(route.LayerCoordination, "consensus", route.CheckFail, "these nodes respond but do not catch up: check their logs, and run `quorate ledger verify --all` to detect a diverged history. To replace a node: "+problem.ReplaceNode("ID"),
			"lagging replicas without progress for a minute: shard %s", strings.Join(stuck, "; "))
	case len(lagging) > 0:
		add(route.LayerCoordination, "consensus", route.CheckWarn, "a node that was down or slow catches up automatically; if it does not, check its log", "lagging replicas: shard %s", strings.Join(lagging, "; "))
	default:
		add(route.LayerCoordination, "consensus", route.CheckOK, "", "%d shards, each with a leader and all replicas", len(c.Shards))
	}
}

// These constants limit the time of the doctor's audit log check; a full verification has no limit. Callers
// that accept stale results, such as the console, poll constantly, so they get a shorter check and a cached
// result.
const (
	doctorLedgerTime = 2 * time.Second
	staleLedgerTime  = 100 * time.Millisecond
	ledgerCheckTTL   = 10 * time.Minute
)

// ledgerCheckCache caches the last result of the audit log check.
type ledgerCheckCache struct {
	mu    sync.Mutex
	until time.Time // expiry of the result
	v     api.LedgerVerification
	cut   bool // the check timed out before the end of the log
}

// readLedger verifies as much of this node's audit log as the time limit allows.
func (n *Health) readLedger(ctx context.Context) (v api.LedgerVerification, cut bool, err error) {
	limit := doctorLedgerTime
	if api.IsStale(ctx) {
		if v, cut, ok := n.ledger.last(); ok {
			return v, cut, nil
		}
		limit = staleLedgerTime
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	v, err = n.audit.VerifyLedger(limited)
	if cut = err != nil && limited.Err() != nil && ctx.Err() == nil && v.OK; cut {
		err = nil
	}
	if err == nil {
		n.ledger.keep(v, cut)
	}
	return v, cut, err
}

func (g *ledgerCheckCache) last() (v api.LedgerVerification, cut, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.v, g.cut, time.Now().Before(g.until)
}

// keep caches a result. A failed check is cached for only a minute, so that a repair shows up quickly.
func (g *ledgerCheckCache) keep(v api.LedgerVerification, cut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	good := ledgerCheckTTL
	if !v.OK {
		good = time.Minute
	}
	g.v, g.cut, g.until = v, cut, time.Now().Add(good)
}

// checkLedger checks the integrity of this node's audit log.
func (n *Health) checkLedger(ctx context.Context, add route.AddCheck) error {
	v, cut, err := n.readLedger(ctx)
	records := uint64(0)
	for _, h := range v.Heads {
		records += h.Size
	}
	if cut {
		add(route.LayerGovernance, "audit ledger", route.CheckOK, "", "verified the first %d records on %s; run `quorate ledger verify` to check all", records, n.ID.NodeID)
		return nil
	}
	if err != nil {
		return err
	}
	if !v.OK {
		add(route.LayerGovernance, "audit ledger", route.CheckFail, n.audit.DamageHint(),
			"shard %d record %d: %s", v.Bad[0].Shard, v.Bad[0].Seq, v.Bad[0].Reason)
		return nil
	}
	add(route.LayerGovernance, "audit ledger", route.CheckOK, "", "verified all %d records on %s", records, n.ID.NodeID)
	return nil
}

// minElectionTrips is the number of round trips that should fit in an election timeout. An election takes two.
const minElectionTrips = 4

// checkNetwork checks that the connected peers have this node's network settings, and that those suit the links.
func (n *Health) checkNetwork(add route.AddCheck) {
	own := n.Cfg.Timing.WithDefaults()
	var differ []string
	for _, p := range n.Peers.Peers() {
		if p.Up && p.Timing != own {
			differ = append(differ, fmt.Sprintf("%s uses %v", p.NodeID, p.Timing))
		}
	}
	switch rtt := n.Peers.LongestRoundTrip(); {
	case len(differ) > 0:
		add(route.LayerCommunication, "network", route.CheckWarn, "restart the nodes one at a time with the same --network-profile, --heartbeat-interval and --election-timeout; until then the shortest heartbeat interval applies",
			"network settings differ: %s uses %v, but %s", n.ID.NodeID, own, strings.Join(differ, ", "))
	case rtt > own.Election/minElectionTrips:
		add(route.LayerCommunication, "network", route.CheckWarn, "use --network-profile wan, or raise --election-timeout, on every node",
			"a round trip of %v is too long for profile %v", rtt.Round(time.Millisecond), own)
	default:
		add(route.LayerCommunication, "network", route.CheckOK, "", "profile %v; longest round trip %v", own, rtt.Round(100*time.Microsecond))
	}
}

// maxClockOffset is the largest difference between a clock and ledger time that passes the check.
const maxClockOffset = 5 * time.Second

// checkClocks compares each node's system clock with ledger time.
func (n *Health) checkClocks(add route.AddCheck) {
	c := n.Cfg.Clock
	if gap := c.Gap(); gap > maxClockOffset {
		add(route.LayerCoordination, "clock", route.CheckWarn, "if the system clock is wrong, synchronize it (NTP), and the gap closes within a minute. If it is right, a clock was ahead earlier: "+
			"the gap shrinks by 14 minutes a day, and restoring a backup from before that time removes it. See quorate help clocks",
			"ledger time (%s) is %s ahead of the system clock (%s); durations keep passing, and timestamps use ledger time",
			c.Now().UTC().Format(time.RFC3339), longDuration(gap), c.Wall().UTC().Format(time.RFC3339))
		return
	}
	own, offsets := c.Offsets()
	offsets[n.ID.RaftID] = own
	var wrong []string
	for _, m := range n.Members() {
		if off := offsets[m.RaftID]; off > maxClockOffset {
			wrong = append(wrong, fmt.Sprintf("the clock of %s is %s ahead of ledger time", m.NodeID, longDuration(off)))
		} else if off < -maxClockOffset {
			wrong = append(wrong, fmt.Sprintf("the clock of %s is %s behind ledger time", m.NodeID, longDuration(-off)))
		}
	}
	if len(wrong) > 0 {
		add(route.LayerCoordination, "clock", route.CheckWarn, "synchronize the clocks (NTP); no restart is needed, and ledger time follows the majority within a minute", "%s", strings.Join(wrong, "; "))
		return
	}
	add(route.LayerCoordination, "clock", route.CheckOK, "", "the clocks are within %v of ledger time", maxClockOffset)
}

// longDuration formats a duration in days if it is long, and otherwise to the second.
func longDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= day+day/2 {
		return fmt.Sprintf("%d days", d.Round(day)/day)
	}
	return d.Round(time.Second).String()
}

// checkPacks warns about packs that let tasks pass unchecked, unless no fleet is bound to them.
func (n *Health) checkPacks(add route.AddCheck) {
	var bound []control.Pack
	n.Control.View(func(c *control.Control) {
		bindings := c.Bindings()
		for _, p := range c.Packs() {
			if slices.ContainsFunc(bindings, func(b control.Binding) bool { return slices.Contains(b.Packs, p.Name) }) {
				bound = append(bound, p)
			}
		}
	})
	var list []string
	for _, x := range bound {
		if p, err := compliance.Stored(x.Name, x.Text); err == nil {
			for _, warning := range p.Warnings() {
				list = append(list, fmt.Sprintf("%s (%s)", x.Name, warning))
			}
		}
	}
	if len(list) > 0 {
		add(route.LayerGovernance, "lenient rule packs", route.CheckWarn, "upload and bind a corrected version; `quorate compliance example NAME` prints the latest version of a built-in pack",
			"these packs let some tasks pass unchecked: %s", firstFew(list))
	}
}
