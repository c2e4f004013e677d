package health

import (
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// Metrics serves the node's metrics in the Prometheus text format.
func (n *Health) Metrics() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := api.CallerOf(r.Context())
		checks := prometheus.NewRegistry()
		checks.MustRegister(n.lastChecks(caller))
		promhttp.HandlerFor(prometheus.Gatherers{meter.Visible(n.Counters.Registry, caller), checks}, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	})
}

// gauges is a Prometheus collector that reads the node's state at scrape time.
type gauges struct{ n *Health }

type gaugeFunc func(d *prometheus.Desc, v float64, labels ...string)

var (
	descLeader   = prometheus.NewDesc("quorate_l5_shard_leader", "1 if this node leads the shard.", []string{"shard"}, nil)
	descLed      = prometheus.NewDesc("quorate_l5_shard_has_leader", "1 if this node votes in the shard and knows its leader.", []string{"shard"}, nil)
	descTerm     = prometheus.NewDesc("quorate_l5_shard_term", "Raft term.", []string{"shard"}, nil)
	descFormat   = prometheus.NewDesc("quorate_l5_ledger_format", "Ledger format of the shard.", []string{"shard"}, nil)
	descCommit   = prometheus.NewDesc("quorate_l5_shard_commit_index", "Highest log index known to be committed.", []string{"shard"}, nil)
	descApplied  = prometheus.NewDesc("quorate_l5_shard_applied_index", "Highest log index applied on this node.", []string{"shard"}, nil)
	descJournal  = prometheus.NewDesc("quorate_l7_audit_journal_bytes", "Size of the audit journal.", []string{"shard"}, nil)
	descTree     = prometheus.NewDesc("quorate_l7_audit_tree_bytes", "Size of the audit record hashes and of their index.", []string{"shard", "kind"}, nil)
	descRecords  = prometheus.NewDesc("quorate_l7_audit_records", "Records in the audit chain.", []string{"shard"}, nil)
	descTasks    = prometheus.NewDesc("quorate_l5_tasks", "Tasks in the shards that this node leads, by state.", []string{"state"}, nil)
	descDead     = prometheus.NewDesc("quorate_l5_dead_letters", "Dead letters in the shards that this node leads. Before ledger format 5, every failed task counts.", nil, nil)
	descAgreed   = prometheus.NewDesc("quorate_l5_shard_agreed_index", "Last log index at which a majority of replicas had matching state digests.", []string{"shard"}, nil)
	descDiffer   = prometheus.NewDesc("quorate_l5_shard_replicas_differing", "Replicas whose state digest differs from this node's.", []string{"shard"}, nil)
	descEqual    = prometheus.NewDesc("quorate_l5_shard_digests_equal_total", "State digests from other replicas that matched this node's.", []string{"shard"}, nil)
	descFree     = prometheus.NewDesc("quorate_l5_disk_free_bytes", "Free space on the data directory's disk; -1 if unknown.", nil, nil)
	descUsed     = prometheus.NewDesc("quorate_l5_disk_used_bytes", "Disk usage by component: log, state, journal, hashes, index, archive, other.", []string{"part"}, nil)
	descReserve  = prometheus.NewDesc("quorate_l5_disk_reserve_bytes", "Free disk space below which new tasks are rejected.", nil, nil)
	descLow      = prometheus.NewDesc("quorate_l5_disk_low", "1 while new tasks are rejected for lack of disk space.", nil, nil)
	descRefused  = prometheus.NewDesc("quorate_l5_disk_full_refused_total", "Submissions rejected for lack of disk space.", nil, nil)
	descStalled  = prometheus.NewDesc("quorate_l5_disk_stalled", "1 while log writes are stalled, and for ten seconds afterwards.", nil, nil)
	descStalls   = prometheus.NewDesc("quorate_l5_disk_stalls_total", "Number of times that log writes stalled.", nil, nil)
	descSyncs    = prometheus.NewDesc("quorate_l5_log_fsyncs_total", "Fsyncs of the Raft log, which all shards share.", nil, nil)
	descPending  = prometheus.NewDesc("quorate_l5_log_write_pending_seconds", "Age of the log write in progress.", nil, nil)
	descStuck    = prometheus.NewDesc("quorate_l7_rollbacks_unsettled", "Unresolved failed rollbacks in the shards that this node leads.", nil, nil)
	descSteals   = prometheus.NewDesc("quorate_l5_steals_total", "Tasks stolen by idle agents in the shards that this node leads, by the nodes of the previous and the new agent.", []string{"from", "to"}, nil)
	descOthers   = prometheus.NewDesc("quorate_l2_peers", "Number of other nodes in the cluster.", nil, nil)
	descPeers    = prometheus.NewDesc("quorate_l2_peers_connected", "Number of connected peers.", nil, nil)
	descClock    = prometheus.NewDesc("quorate_l5_clock_ahead_seconds", "How far ledger time, which follows the majority of clocks, is ahead of this node's clock; 0 if they agree.", nil, nil)
	descMemory   = prometheus.NewDesc("quorate_l5_live_tasks_bytes", "Approximate memory used by live tasks.", nil, nil)
	descFull     = prometheus.NewDesc("quorate_l5_memory_full", "1 while the shards that this node leads reject new tasks for lack of memory.", nil, nil)
	descSessions = prometheus.NewDesc("quorate_l3_agent_sessions", "Agents connected to this node.", nil, nil)

	descLaneHits   = prometheus.NewDesc("quorate_sched_lane_hits_total", "L5: tasks that their preferred agent took from its lane, in the shards that this node leads.", nil, nil)
	descLaneSteals = prometheus.NewDesc("quorate_sched_lane_steals_total", "L5: tasks that another agent stole from their preferred agent's lane, in the shards that this node leads.", nil, nil)
)

// Describe implements prometheus.Collector.
func (g gauges) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(g, ch) }

// Collect implements prometheus.Collector.
func (g gauges) Collect(ch chan<- prometheus.Metric) {
	var gauge gaugeFunc = func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	n := g.n
	var states stateCounts
	unserved := 0
	leads := false
	queue := map[string]*lease.TableCounts{}
	stuck, deadLetters := 0, 0
	for _, s := range n.Store.Status() {
		led := 0.0
		if s.Leader == n.ID.RaftID {
			led = 1
			if m := n.TaskShard(s.Shard); m != nil {
				leads = true
				deadLetters += n.deadLetters(s.Shard, m)
				m.View(func(t *task.Tasks) {
					states.add(t)
					stuck += len(t.Stuck())
				})
				r := replica{s.Shard, m, n.LeaseTable(s.Shard)}
				r.leases.Counts(queue)
				n.delayForLinks(r, &api.Caller{}, queue)
				for _, q := range n.unservedIn(r, &api.Caller{}) {
					unserved += q.Queued
				}
			}
		}
		gauge(descLeader, led, ShardName(s.Shard))
		g.replica(ch, gauge, &s)
	}
	states.overlay(queue)
	for s := 1; leads && s < len(states); s++ { // export zero counts too, so that alerts clear
		gauge(descTasks, float64(states[s]), ledger.State(s).String())
	}
	g.agents(gauge)
	g.waits(gauge, queue)
	gauge(descUnserved, float64(unserved))
	g.links(gauge)
	g.disk(ch)
	up := 0
	for _, v := range n.Others() {
		if n.Peers.Up(v.RaftID) {
			up++
		}
	}
	steals := n.agents.Dispatcher.Counts.List()
	ch <- prometheus.MustNewConstMetric(descLaneHits, prometheus.CounterValue, float64(steals.LaneHits))
	ch <- prometheus.MustNewConstMetric(descLaneSteals, prometheus.CounterValue, float64(steals.LaneSteals))
	for _, s := range steals.Nodes {
		ch <- prometheus.MustNewConstMetric(descSteals, prometheus.CounterValue, float64(s.Tasks), s.From, s.To)
	}
	gauge(descDead, float64(deadLetters))
	gauge(descStuck, float64(stuck))
	gauge(descOthers, float64(len(n.Others())))
	gauge(descPeers, float64(up))
	gauge(descClock, n.Cfg.Clock.Skew().Seconds())
	gauge(descMemory, float64(n.LiveBytes()))
	gauge(descFull, map[bool]float64{true: 1}[n.MemoryFull()])
	gauge(descSessions, float64(n.agents.Sessions.Count()))
}

// replica reports the state of this node's replica of a shard.
func (g gauges) replica(ch chan<- prometheus.Metric, gauge gaugeFunc, s *raftstore.ShardStatus) {
	n := g.n
	shard := ShardName(s.Shard)
	votes := slices.Contains(s.Voters, n.ID.RaftID) && !s.Doubtful // only an election makes a replica forget a lost leader
	gauge(descLed, map[bool]float64{true: 1}[votes && s.Leader != 0], shard)
	gauge(descTerm, float64(s.Term), shard)
	gauge(descFormat, float64(n.FormatOf(s.Shard)), shard)
	gauge(descCommit, float64(s.Commit), shard)
	gauge(descApplied, float64(s.Applied), shard)
	gauge(descJournal, float64(s.JournalBytes-s.JournalStart), shard)
	gauge(descAgreed, float64(s.AgreedIndex), shard)
	gauge(descDiffer, float64(len(s.Differ)), shard)
	ch <- prometheus.MustNewConstMetric(descEqual, prometheus.CounterValue, float64(s.DigestsEqual), shard)
	hashes, index := n.audit.MerkleLogs.Bytes(s.Shard)
	gauge(descTree, float64(hashes), shard, "hashes")
	gauge(descTree, float64(index), shard, "index")
	gauge(descRecords, float64(n.audit.Head(s.Shard).Seq), shard)
}

func (g gauges) disk(ch chan<- prometheus.Metric) {
	h := g.n.Store.DiskHealth()
	truth := map[bool]float64{true: 1}
	for d, v := range map[*prometheus.Desc]float64{descFree: float64(h.FreeBytes), descReserve: float64(h.ReserveBytes), descLow: truth[h.Low], descStalled: truth[h.Stalled], descPending: h.Pending.Seconds()} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v)
	}
	p := g.n.diskParts()
	for part, v := range map[string]int64{"log": p.Log, "state": p.State, "journal": p.Journal, "hashes": p.Hashes, "index": p.Index, "archive": p.Archive, "other": p.Other} {
		ch <- prometheus.MustNewConstMetric(descUsed, prometheus.GaugeValue, float64(v), part)
	}
	for d, v := range map[*prometheus.Desc]uint64{descRefused: h.Refused, descStalls: h.Stalls, descSyncs: g.n.Store.LogSyncs()} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v))
	}
}

// Limits on the cardinality of capability labels. Each label creates three time series, and a
// target may be unbounded, such as an order number.
const (
	namedActions = 32
	NamedTargets = 8 // per action; further targets are labelled action:*
)

// capabilityLabels holds the capabilities that have their own metric label. Labels go to the first
// capabilities that this process sees.
type capabilityLabels struct {
	mu struct {
		sync.Mutex
		targets map[string]map[string]bool // labelled targets of each action
	}
}

// label returns the metric label of a capability, which is a wildcard once the limits are reached.
func (n *capabilityLabels) label(capability string) string {
	capability = text.Shown(capability) // stored values may be invalid UTF-8
	action, target, _ := strings.Cut(capability, ":")
	n.mu.Lock()
	defer n.mu.Unlock()
	of := n.mu.targets[action]
	switch {
	case of[target]:
		return capability
	case of == nil && len(n.mu.targets) >= namedActions:
		return "*:*"
	case len(of) >= NamedTargets:
		return action + ":*"
	case of == nil:
		if n.mu.targets == nil {
			n.mu.targets = map[string]map[string]bool{}
		}
		of = map[string]bool{}
		n.mu.targets[action] = of
	}
	of[target] = true
	return capability
}

// agents reports agent counts by state if this node leads the control shard.
func (g gauges) agents(gauge gaugeFunc) {
	var states [control.AgentOffline + 1]int
	links := g.n.sites.Index()
	g.n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if links.OfAgent(a.ID) == nil {
				states[a.State]++
			}
		})
	})
	if id, _ := g.n.Leaders.Of(spec.ControlShard); id == g.n.ID.RaftID {
		for s := control.AgentHealthy; s <= control.AgentOffline; s++ {
			gauge(descAgents, float64(states[s]), s.String())
		}
	}
}

// waits reports queue metrics for the shards that this node leads.
func (g gauges) waits(gauge gaugeFunc, queue map[string]*lease.TableCounts) {
	shown := map[string]*lease.TableCounts{}
	var oldest, asked int64
	for capability, q := range queue {
		if eligibility.IsCarrier(capability) {
			continue
		}
		oldest, asked = lease.Earlier(oldest, q.Oldest), lease.Earlier(asked, q.Asked)
		label := g.n.named.label(capability)
		c := shown[label]
		if c == nil {
			c = &lease.TableCounts{}
			shown[label] = c
		}
		c.Queued, c.Leased, c.Delayed = c.Queued+q.Queued, c.Leased+q.Leased, c.Delayed+q.Delayed
	}
	for label, c := range shown {
		gauge(descQueue, float64(c.Queued), label, "queued")
		gauge(descQueue, float64(c.Leased), label, "leased")
		gauge(descQueue, float64(c.Delayed), label, "delayed")
	}
	if g.n.fleets.HasPauses() || g.n.hasAbsentLink() {
		oldest = g.oldestSurveyed()
	}
	now := g.n.LedgerMillis()
	since := func(at int64) float64 {
		if at == 0 {
			return 0
		}
		return float64(max(now-at, 0)) / 1000
	}
	gauge(descOldest, since(oldest))
	gauge(descApproval, since(asked))
}

// oldestSurveyed omits the tasks that are paused, or wait for an absent link.
func (g gauges) oldestSurveyed() (oldest int64) {
	for shard := range g.n.LedHere() {
		if r := (replica{shard, g.n.TaskShard(shard), g.n.LeaseTable(shard)}); r.machine != nil && r.leases != nil {
			oldest = lease.Earlier(oldest, g.n.surveyLive(r).oldest)
		}
	}
	return oldest
}

// Metrics of queued tasks and of agents.
var (
	descQueue    = prometheus.NewDesc("quorate_l5_queue_length", "Queued, leased or delayed tasks per capability in the shards that this node leads. Beyond 32 actions or 8 targets per action, the rest are grouped as *:* or ACTION:*.", []string{"capability", "phase"}, nil)
	descOldest   = prometheus.NewDesc("quorate_l5_oldest_waiting_seconds", "Time since the oldest unassigned task became ready, in the shards that this node leads. Paused tasks, and those of offline sites, do not count.", nil, nil)
	descUnserved = prometheus.NewDesc("quorate_l5_tasks_without_agent", "Ready tasks without a healthy, capable agent, in the shards that this node leads.", nil, nil)
	descApproval = prometheus.NewDesc("quorate_l7_oldest_approval_seconds", "Age of the oldest task awaiting approval, in the shards that this node leads.", nil, nil)
	descAgents   = prometheus.NewDesc("quorate_l3_agents", "Registered agents by state, without the links of sites. Only the control shard's leader reports it.", []string{"state"}, nil)
)
