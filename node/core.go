package node

import (
	"context"
	"sync/atomic"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/apply"
	"github.com/quorate/quorate/node/internal/admin/backups"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/admin/offboard"
	"github.com/quorate/quorate/node/internal/admin/prune"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/cluster/keyring"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/lineage"
	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/cluster/peer"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/upgrade"
	"github.com/quorate/quorate/node/internal/collab/election"
	"github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/collab/pitfall"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/egress/proxy"
	"github.com/quorate/quorate/node/internal/egress/remote"
	"github.com/quorate/quorate/node/internal/egress/telemetry"
	"github.com/quorate/quorate/node/internal/egress/webhook"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/quality"
	"github.com/quorate/quorate/node/internal/policy/reporting"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/registry"
	"github.com/quorate/quorate/node/internal/registry/certification"
	"github.com/quorate/quorate/node/internal/registry/identity"
	"github.com/quorate/quorate/node/internal/server/a2a"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/keyed"
	"github.com/quorate/quorate/node/internal/work/limit"
	"github.com/quorate/quorate/node/internal/work/quota"
	"github.com/quorate/quorate/node/internal/work/schedule"
	"github.com/quorate/quorate/node/internal/work/sites"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/streams"
	"github.com/quorate/quorate/node/internal/work/taskfile"
	"github.com/quorate/quorate/node/internal/work/tasks"
	"github.com/quorate/quorate/raftstore"
	"github.com/quorate/quorate/sched"
)

// core holds the services of a cluster member: its replicas, lease tables, scheduler and agent
// state. Node delegates its operations to them.
type core struct {
	health  *health.Health
	formats *upgrade.Negotiator
	members *members.Members
	backups *backups.Service
	agents  *agents.Agents
	tasks   *tasks.Tasks
	steps   *steps.Service
	streams *streams.Service
	keyed   *keyed.Service
	files   *taskfile.Service
	rules   *rules.Rules
	quality *quality.Quality

	directory   *directory.Directory
	eligibility *eligibility.Service
	blueprints  *blueprint.Blueprints
	resources   *resource.Store
	fleets      *fleet.Service
	meter       *meter.Meter
	trust       *trust.Service

	audit        *audit.Audit
	tokenService *authn.Service
	keys         *keyring.Keyring
	secrets      *credential.Credentials
	proxy        *proxy.Proxy
	webhooks     *webhook.Service
	remote       *remote.Service
	spans        *telemetry.Telemetry // nil without a collector
	ids          *identity.Identities

	limits       *limit.Service
	sites        *sites.Service
	handoffs     *handoff.Handoffs
	reserve      *reserve.Reserve
	registry     *registry.Registry
	certificates *certification.Certificates
	pitfalls     *pitfall.Pitfalls
	messages     *message.Messages
	leaders      *election.Leaders

	halted     atomic.Bool // the store has failed, so the state machines may be partly updated
	registered atomic.Bool // this process has registered its addresses
	services   []any       // in start order

	wrapMachine func(raftstore.Machine) raftstore.Machine // set by tests only
	*route.Router
}

// newCore opens the replicas of a formed cluster and creates the services that use them.
func newCore(cfg Config, id bootstrap.Identity, peers *peer.Transport, self remote.Cluster, fatal func(error)) (*core, error) {
	n := &core{Router: route.New(cfg.settings(), id, cfg.MaxPayloadBytes, peers, fatal)}
	if err := n.createServices(cfg, self); err != nil {
		return nil, err
	}
	sc := raftstore.Config{Dir: cfg.DataDir, FS: cfg.FS, RaftID: id.RaftID, Machine: n.machine, Transport: route.RaftTransport{Transport: peers, Timing: cfg.timing()},
		Logger: cfg.Logger, Now: cfg.clock.Now, Timestamp: n.Timestamp, OnDamage: cfg.repair.Found, MayNeedRescue: cfg.repair.MayNeedRescue}
	sc.OnFatal = func(err error) {
		n.halted.Store(true)
		fatal(err)
		n.startDraining()
		n.Stop() // the services would retry until Close
	}
	sc.HistoryLost = func(shard uint32, lastTerm, kept uint64) [][]byte {
		cfg.repair.LostWrites(shard, kept)
		return lineage.Salvage{ClusterID: id.ClusterID, Shard: shard, Shards: n.Shards(), Generations: n.Growth().Generations, LastTerm: lastTerm, Kept: kept,
			Format: max(n.FormatOf(shard), n.FormatOf(spec.ControlShard))}.Commands()
	}
	sc.FormatCheck = repair.FormatCheck
	sc.OnRepaired = cfg.repair.RepairedInPlace
	sc.OnJournalDamage = n.audit.RepairJournal
	n.audit.JournalRepaired = cfg.repair.RepairedInPlace
	cfg.storeTiming(&sc, peers)
	cfg.storeBudget(&sc, id.Shards)
	n.wrapMachine, _ = cfg.hooks.WrapTaskMachine.(func(raftstore.Machine) raftstore.Machine)
	if cfg.hooks.NoBlockCache {
		sc.CacheBytes = 1
	}
	if cfg.hooks.LogRetain > 0 {
		sc.LogRetainEntries, sc.LogRetainMax, sc.CheckpointMinBytes = cfg.hooks.LogRetain, cfg.hooks.LogRetain, 0
	}
	if cfg.hooks.Thresholds != nil {
		lowerThresholds(&sc, cfg.hooks.Thresholds)
	}
	store, err := raftstore.Open(sc)
	if err != nil {
		return nil, &unreadableDataError{id.NodeID, err}
	}
	n.Store = store
	if store.Fresh() && !id.Joined {
		voters := make([]uint64, len(id.Voters))
		for i, v := range id.Voters {
			voters[i] = v.RaftID
		}
		if err := store.Bootstrap(id.Shards, voters); err != nil {
			store.Close()
			return nil, err
		}
		n.formats.MarkBootstrapped()
	}
	n.health.RegisterMetrics()
	return n, nil
}

// createServices creates the services, each after those that it depends on. A constructor may subscribe to
// another service's events, but sets none of its fields. Remote agents use the argument self to lease tasks.
func (n *core) createServices(cfg Config, self remote.Cluster) (err error) {
	r, rank := n.Router, cfg.ranking()
	weights := lease.RankWeights{Success: rank.WeightSuccess, Load: rank.WeightLoad, Trust: rank.WeightTrust}
	if n.audit, err = audit.New(r); err != nil {
		return err
	}
	if c, _ := cfg.spans(); c != nil { // validated
		n.spans = telemetry.New(r, n.audit, c)
	}
	keyowner.Register(r)
	n.formats = upgrade.New(r)
	n.keys = keyring.New(r, cfg.ring)
	n.resources = resource.NewStore(r, cfg.ring)
	n.fleets = fleet.New(r, n.resources)
	n.meter = meter.New(r, n.fleets)
	firstToken, _ := authn.ReadToken(cfg.FirstToken) // validated; empty if there is none
	n.tokenService = authn.New(r, n.fleets, n.meter, firstToken)

	n.trust = trust.New(r)
	n.ids = identity.New(r, n.fleets)
	n.directory = directory.New(r, n.formats, n.resources, n.fleets, n.trust, n.ids.Claim, weights)
	n.eligibility = eligibility.New(r, n.fleets, n.trust, n.directory.Agent, cfg.AutoApprove)
	n.rules = rules.New(r, n.fleets, n.eligibility, cfg.Policy)
	n.rules.DeriveKey = n.directory.DeriveKey
	n.rules.Streaks = &n.meter.Streaks
	n.quality = quality.New(r, n.fleets, n.trust.Checkers)
	n.tasks = tasks.New(r, n.rules, n.eligibility, n.quality, quota.New(r, n.fleets, n.meter), n.audit, n.directory.Tracker)

	n.pitfalls = pitfall.New(r, n.fleets)
	n.messages = message.New(r, n.fleets, n.tasks.Task)
	n.reserve = reserve.New(r, n.fleets, n.trust.Score)
	n.leaders = election.New(r, n.fleets, n.trust.Score)

	n.agents = agents.New(r, n.directory, n.eligibility, n.rules, n.tasks, n.trust, n.pitfalls.Warn, weights)
	n.handoffs = handoff.New(r, n.fleets, n.directory, n.eligibility, n.tasks, n.agents, n.messages, n.reserve, &n.meter.Streaks)
	n.steps = steps.New(r, n.tasks, n.quality, n.directory.Tracker, n.agents.Holds, agents.Attempts{Agents: n.agents})
	n.tasks.SimilarEffects = n.steps.SimilarEffects
	n.tasks.WaitForBacklogs = n.agents.Dispatcher.Takeovers.Wait
	n.streams = streams.New(r, n.tasks)
	n.keyed = keyed.New(r, n.tasks)
	n.files = taskfile.New(r, n.tasks, n.directory.Tracker)
	n.limits = limit.New(r, n.resources, n.fleets)
	n.sites = sites.New(r, n.resources, n.fleets, n.tokenService, n.directory, n.eligibility, n.tasks, n.agents, n.steps)

	n.blueprints = blueprint.New(r, n.directory.ByBlueprint, n.tasks.Task)
	n.certificates = certification.New(r, n.fleets, n.ids, n.tasks, n.trust)
	n.registry = registry.New(r, n.directory, n.trust, n.ids, n.tasks)

	n.webhooks = webhook.New(r, n.fleets, n.audit, n.tasks, cfg.ring, a2a.Notification)
	n.webhooks.WithQuestion = func(ctx context.Context, t api.Task) (api.Task, error) {
		return a2a.WithQuestion(ctx, t, n.steps.Outline)
	}
	n.remote = remote.New(r, n.fleets, n.webhooks, self)
	n.secrets = credential.New(r, n.fleets, cfg.ring, n.webhooks.AllowsPrivate, n.tasks.FleetOf)
	proxyConfig, _ := cfg.hooks.Proxy.(proxy.Config)
	proxyConfig.Dial = cfg.hooks.Dial
	n.proxy = proxy.New(r, n.fleets, n.secrets, n.agents, n.tasks, n.directory.DeriveKey, n.audit.Audit, n.spans, proxyConfig)

	n.members = members.New(r, n.audit, n.agents.Dispatcher.Depths)
	n.health = health.New(r, n.formats, n.fleets, n.audit, n.tasks, n.steps, n.limits, n.reserve, n.eligibility, n.agents, n.directory.Tracker, n.handoffs, n.sites, n.members, cfg.certificate, &n.meter.Streaks)
	describer, _ := self.(backups.Node) // nil in a sandbox
	n.backups = backups.New(r, n.resources, describer, cfg.backupSchedule(), n.trust.Flush)
	listServices(n, cfg)
	closeCycles(n, rank)
	return nil
}

// closeCycles sets the dependencies that no constructor can take, because the provider depends on the consumer.
// Nothing calls them before the store opens.
func closeCycles(n *core, rank sched.Config) {
	// The router queues tasks, checks commands and reports to the services above it.
	rank.NowMillis = n.LedgerMillis
	rank.OnBacklog = func() { route.Wake(n.Backlog) }
	rank.StrictPriority = true
	rank.Stale = n.agents.Dispatcher.Stale
	n.Sched = sched.New(rank)
	n.Policy = n.tasks.LeaderPolicy()
	n.Control.Observers = []route.AgentObserver{n.agents}
	n.Control.OnLead, n.Control.OnFollow = n.onLead, n.onFollow

	// Changing or reading a fleet's record involves services that read such records.
	n.fleets.CheckRules, n.fleets.UsageOf = n.rules.CheckFleet, n.tasks.Quotas.UsageOf
	n.fleets.FleetOfTask = n.tasks.FleetOf
	n.fleets.HasKeys = n.keyed.HasKeys
	n.fleets.HasTasks, n.fleets.SharedTokens = n.tasks.HasTasks, n.tokenService.SharedTokens

	// Explanations include gates, and operations on tasks reach their leases and streams.
	n.rules.GateControls = n.tasks.GateControls
	n.rules.Links = n.sites
	n.tasks.Links = n.sites
	n.tasks.RenewActionLease = n.agents.Renew
	n.tasks.AppendStream, n.tasks.ForgetStreams = n.streams.Append, n.streams.Forget

	// A waiting lease call reacts to new evidence and accepts handoffs.
	n.trust.Changed = n.agents.Dispatcher.EvidenceChanged
	n.agents.Dispatcher.LoadOffers, n.agents.Dispatcher.AcceptOffer = n.handoffs.LoadOffers, n.handoffs.AcceptFor

	// Credentials show the proxy's holds, and remote agents run as destinations.
	n.secrets.Holds, n.secrets.EndHolds = n.proxy.Holds, n.proxy.EndHolds
	n.webhooks.RunOnControlLeader(remote.Class, n.remote.Supervise)

	n.rules.MCPServers = n.secrets.MCPNames
	n.proxy.NotePrompt = n.rules.NotePrompt
	n.health.HasMCPStream = n.proxy.HasMCPStream
	for _, s := range n.services {
		if s, ok := s.(health.Checker); ok {
			n.health.Checkers = append(n.health.Checkers, s)
		}
	}
}

// listServices lists every service, in start order. The node starts those that implement runner, adds those that
// implement health.Checker to its health report, and searches the list for operation handlers.
func listServices(n *core, cfg Config) {
	n.services = []any{n.agents, n.directory, n.eligibility, n.trust, n.resources, n.fleets, n.agents.Tenants, n.tasks, n.steps,
		n.audit, n.members, n.tokenService, n.keys, n.secrets, n.proxy, n.webhooks,
		n.remote, n.limits, n.handoffs, n.reserve, n.pitfalls, n.messages, n.leaders, n.rules, n.quality, n.blueprints, n.ids, n.registry,
		n.certificates, n.health, n.backups, n.sites, n.formats}
	n.services = append(n.services, n.streams, n.keyed, n.files, n.tasks.Quotas, n.tasks.Declarations, prune.New(n.Router, n.tasks, n.audit, n.health.MeasureDisk))
	n.services = append(n.services, schedule.New(n.Router, n.resources, n.fleets, n.tasks))
	n.services = append(n.services, &apply.Service{Sandbox: sandboxOf(n.Router, cfg)}, offboard.New(n.Router, n.resources, n.fleets, n.tasks, n.steps, n.sites, n.audit))
	n.services = append(n.services, reporting.New(n.audit, n.rules))
	n.services = append(n.services, repair.New(n.Router, cfg.repair, n.audit, n.members, cfg.keyVersion))
	n.services = append(n.services, buildChecks(n, &cfg)...)
	if n.spans != nil {
		n.services = append(n.services, n.spans)
	}
}

// runner is a service with background loops.
type runner interface{ Run() }

// start starts the replicas and all services.
func (n *core) start() {
	n.BroadcastClock() // peers must receive the clock reading before any raft vote
	n.Store.Start()
	for _, s := range n.services {
		if s, ok := s.(runner); ok {
			s.Run()
		}
	}
}

// startDraining ends the long polls, and asks the agents with sessions to move to another node.
func (n *core) startDraining() {
	if !n.Draining.Swap(true) {
		close(n.Leaving)
	}
}

// stop shuts down the services and the store. It transfers leadership first, so that requests in
// flight can finish.
func (n *core) stop(ctx context.Context) error {
	n.startDraining()
	if !n.halted.Load() {
		n.proxy.Flush(ctx)
		n.spans.CatchUp(ctx)
		n.members.TransferLeaderships(ctx)
	}
	n.spans.Flush(ctx)
	n.Stop()
	n.agents.Dispatcher.CloseSlots()
	n.TasksWG.Wait()
	return n.Store.Close()
}

// machine creates a shard's state machine.
func (n *core) machine(shard uint32, r raftstore.Reader, j raftstore.Journal) (raftstore.Machine, error) {
	if shard == spec.ControlShard {
		n.Control.Reset(r, j)
		return n.Control, nil
	}
	d := n.agents.Dispatcher.NewTable(shard)
	m := &route.TaskMachine{Shard: shard, LeaseTable: d, OutboxReady: n.OutboxReady, OnLead: n.onLead, OnFollow: n.onFollow, Waits: n.Counters.ApplyWaits}
	m.Observers = []route.TaskObserver{&n.Applied, n.meter, &n.meter.Streaks, n.tasks, n.streams, n.agents, n.handoffs, n.reserve}
	m.Mu.Tasks, m.Reserved.Changed = task.NewTasks(shard, r, j.Append), n.reserve.Changed
	m.Mu.Tasks.KeepCommands() // safe because log entries are never modified
	m.CacheBytes, m.MemoryShare = n.Cfg.TaskCacheBytes, n.MemoryShare
	d.Unpacked = int(n.Cfg.TaskCacheBytes / cacheBytesPerSlot)
	m.MemoryBudget, m.MemoryFull, m.Limits.Earlier = n.Cfg.TaskMemoryBytes, n.MemoryFull, n.limits.Timer
	m.Inboxes.Changed, m.Time.Clock = n.handoffs.Tell, n.Cfg.Clock
	n.Replicas.Put(shard, route.TaskReplica{Machine: m, LeaseTable: d})
	if n.wrapMachine != nil {
		return n.wrapMachine(m), nil
	}
	return m, nil
}

// onLead runs on the shard's goroutine once this node leads the shard and has applied all entries
// of earlier terms.
func (n *core) onLead(shard uint32, term uint64) {
	if shard == spec.ControlShard {
		n.directory.ControlLed()
		n.tasks.Quotas.Led(term)
		n.Background(n.members.Announce)
	} else {
		n.Background(func() { n.agents.StartTable(shard, term) })
	}
	n.Leaders.Set(shard, n.ID.RaftID)
	n.LogLeader(shard, n.ID.RaftID)
	n.Background(func() { // in this order: the newest ledger format implies the newest audit format
		n.audit.RaiseAuditFormat(shard)
		n.formats.RaiseFormat(shard)
	})
	n.AnnounceLeaderships()
	n.reserve.Changed(shard)
	route.Wake(n.limits.Timer)
}

func (n *core) onFollow(shard uint32, leader uint64) {
	if leader == n.ID.RaftID {
		leader = 0 // elected, but the term's first entry is not applied yet
	}
	n.Leaders.Set(shard, leader)
	n.LogLeader(shard, leader)
}
