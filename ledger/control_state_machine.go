package ledger

import (
	"cmp"
	"fmt"
	"slices"
)

// Control is the state machine of the control shard. It holds the cluster, its nodes and the
// registered agents. This state is small and stays in memory, with one checkpoint row per object.
// Only the costs of proxied calls are read from the checkpoint on demand.
// Its life cycle is the same as that of [Tasks].
type Control struct {
	cold     Cold
	journal  journal
	now      int64
	previous int64  // now, before the current log entry
	index    uint64 // index of the log entry being applied

	cluster Cluster
	membership
	nodes   controlTable[Node, *Node]
	keys    controlTable[Key, *Key]
	removed controlTable[removedID, *removedID]
	agents  controlTable[Agent, *Agent]

	packs        controlTable[Pack, *Pack]
	bindings     controlTable[Binding, *Binding]
	tokens       controlTable[Token, *Token]
	rekeys       controlTable[rekeyHistory, *rekeyHistory]
	identities   controlTable[Identity, *Identity]
	permits      controlTable[Permit, *Permit]
	owners       controlTable[owner, *owner]
	opinions     controlTable[ratings, *ratings]
	certificates controlTable[Certificate, *Certificate]
	leaderships  controlTable[Leadership, *Leadership]
	skipped      controlTable[SkippedTime, *SkippedTime]
	cutoffs      controlTable[storedCutoff, *storedCutoff]
	pitfalls     controlTable[Pitfall, *Pitfall]

	credentials controlTable[Credential, *Credential]
	callCounts  controlTable[callCount, *callCount]
	spends      controlTable[Spend, *Spend]
	costIndex   controlTable[costIndex, *costIndex]
	costs       costStore
	budgets     controlTable[Budget, *Budget]
	shares      controlTable[Share, *Share]
	accounts    controlTable[Account, *Account]
	charges     controlTable[Charge, *Charge]
	outlets     controlTable[Outlet, *Outlet]
	undelivered controlTable[Undelivered, *Undelivered]
	managers    controlTable[manager, *manager]
	ownerships  controlTable[ownershipRow, *ownershipRow]
	documents   controlTable[Document, *Document]
	growth      controlTable[Growth, *Growth]
	resources   controlTable[Resource, *Resource]
	tallies     controlTable[Tally, *Tally]
	tallyLog    controlTable[TallyLog, *TallyLog]

	purgedFleets controlTable[PurgedFleet, *PurgedFleet]

	retentions       controlTable[Retention, *Retention]
	recordRetentions controlTable[RecordRetention, *RecordRetention]
	strictness       controlTable[Strictness, *Strictness]
	autonomies       controlTable[Autonomy, *Autonomy]
	demands          controlTable[Demands, *Demands]

	tables       []tableCodec // in digest order
	revisions    [256]uint64  // by Table; not stored
	pitfallBytes int          // approximate size of pitfalls

	dirty   []rowName  // rows changed since the last Freeze
	purged  []KeyRange // see Purgeable
	changed []rowName  // rows changed by the current command
	changes uint64     // see Changed
	events  []AgentEvent
	change  objectChange
}

// ControlShard is the number of the control shard.
const ControlShard = 0

// Limits for control commands, above the API's own limits.
const (
	maxManifestBytes = 256 << 10
	maxCapabilities  = 1 << 10
	maxMembers       = 1 << 10
	maxConfidence    = 1000 // thousandths
)

// NewControl returns the state machine of the control shard. See [NewTasks] for appendRecord. Call
// Restore before any other method.
func NewControl(cold Cold, appendRecord func([]byte)) *Control {
	c := new(Control)
	c.reset(cold, appendRecord)
	return c
}

// Head returns the head of the shard's audit chain.
func (c *Control) Head() Head { return c.journal.head }

// NowMillis returns the ledger time.
func (c *Control) NowMillis() int64 { return c.now }

// Apply applies one log command; see [Tasks.Apply].
func (c *Control) Apply(at At, cmd []byte, events []AgentEvent) (Outcome, []AgentEvent) {
	if at.Index != c.index {
		c.previous = c.now
	}
	c.now, c.index, c.events = max(c.now, at.TimeMillis), at.Index, events
	o := c.decide(cmd)
	c.commitCosts()
	c.noteChanged()
	events, c.events = c.events, nil
	return o, events
}

func (c *Control) decide(b []byte) Outcome {
	r := newReader(b)
	x := newCommand(readHead(&r))
	if r.err == nil && x == nil {
		r.fail(fmt.Sprintf("command kind %d is not known", b[1]))
	}
	if x != nil {
		x.read(&r)
	}
	if err := r.end(); err != nil {
		panic(fmt.Sprintf("ledger: control shard entry %d: %v", c.index, err))
	}
	if o, early := c.journal.rejectNewerFormat(x.kind()); early {
		return o
	}
	if a, ok := x.(*Attributed); ok && a.Command != nil {
		return c.applyOwned(a)
	}
	if c.journal.rules >= Format4 {
		return c.applyOwned(&Attributed{Command: x})
	}
	if apply := commands[x.kind()].control; apply != nil {
		return apply(c, x)
	}
	return invalid("not a command of the control shard")
}

func (c *Control) auditFormat(x *AuditFormat) Outcome { return c.journal.setFormat(x, c.index, c.now) }

func (c *Control) raiseFormat(x *Format) Outcome {
	o := c.journal.raise(x, c.index, c.now)
	if !o.Replayed {
		c.revisions[TableFormat]++
		c.replan() // the control shard may get more voters
	}
	if !o.Replayed && x.Version >= Format4 && c.Format4Millis() == 0 {
		c.documents.put(&Document{Name: format4Document, Text: []byte("{}"), Millis: c.now})
	}
	return o
}

const format4Document = "format/4"

// Format4Millis returns the time at which the shard adopted format 4, or 0.
func (c *Control) Format4Millis() int64 {
	d, _ := c.documents.value(format4Document)
	return d.Millis
}

func invalidf(format string, args ...any) Outcome { return invalid(fmt.Sprintf(format, args...)) }

func (c *Control) record(r Record) {
	r.Index, r.TimeMillis = c.index, c.now
	if r.Fleet == "" && r.Agent != "" {
		r.Fleet = c.Owner(r.Agent)
	}
	c.addChange(&r)
	c.journal.write(&r)
}

func (c *Control) emitEvent(id string, from, to AgentStatus, reason string) {
	c.events = append(c.events, AgentEvent{ID: id, From: from, State: to, Index: c.index, Reason: reason})
}

// restored replaces the cluster's identity and members, and permanently removes the old nodes.
func (c *Control) restored(x *ClusterRestored) Outcome {
	if c.journal.rules >= Format4 && x.salvaged() {
		c.historyLost(x)
		return Outcome{}
	}
	if detail := x.bad(); detail != "" {
		return invalid(detail)
	}
	for i := range x.Members {
		if c.node(x.Members[i].RaftID) != nil || c.isRemoved(x.Members[i].RaftID) {
			return invalidf("raft ID %016x belongs to the old cluster; a restored cluster requires new raft IDs", x.Members[i].RaftID)
		}
	}
	for _, n := range c.nodes.values() {
		c.removeNode(n.RaftID)
	}
	c.clearMembers()
	c.cluster = Cluster{ID: x.ClusterID, Name: x.Name, Shards: x.Shards}
	c.touch(rowCluster, "")
	c.endGrowth()
	for i := range x.Members {
		c.nodes.put(&x.Members[i])
	}
	c.historyLost(x)
	return Outcome{}
}

const lossesDocument = ClassRestore + "/losses"

// historyLost ends the fleet leaders' terms. Since format 4, agents also count as healthy only after their next contact.
func (c *Control) historyLost(x *ClusterRestored) {
	loss := c.journal.recordLoss(x, c.index, c.previous, c.now)
	c.restoredLeaders(x.EpochFloor)
	c.skipDowntime()
	if c.journal.rules < Format4 {
		return
	}
	c.documents.put(&Document{Name: lossesDocument, Text: losses(c.Losses()).with(loss).append(nil), Millis: c.now})
	for _, a := range c.agents.values() {
		if a.State == AgentHealthy {
			c.agentState(&AgentState{ID: a.ID, State: AgentUnresponsive, Reason: "not seen since the cluster was recovered"})
		}
	}
}

// Losses returns the shard's latest losses of history, oldest first.
func (c *Control) Losses() []Loss {
	d, _ := c.documents.value(lossesDocument)
	r := newReader(d.Text)
	return readLosses(&r)
}

// MaxClockSteps limits the steps that the control shard stores. A new one replaces the shortest.
const MaxClockSteps = 64

// SkippedTimes returns the intervals that clock steps skipped, oldest first.
func (c *Control) SkippedTimes() []SkippedTime { return c.skipped.values() }

func (c *Control) clockStep(x *ClockStep) Outcome {
	step := SkippedTime{c.now, x.ToMillis}
	if step.ToMillis <= step.FromMillis {
		return Outcome{Replayed: true}
	}
	c.now = step.ToMillis
	for _, old := range slices.Clone(c.leaderships.rows) {
		if l := c.leadership(old.Fleet); step.postpone(&l.EndMillis) || step.postpone(&l.ElectMillis) {
			c.putLeadership(l)
		}
	}
	if c.skipped.put(&step); len(c.skipped.rows) > MaxClockSteps {
		c.skipped.remove(slices.MinFunc(c.skipped.rows, func(a, b *SkippedTime) int { return cmp.Compare(a.Millis(), b.Millis()) }).key())
	}
	c.record(Record{Verb: VerbClockStep, Detail: step.detail()})
	return Outcome{}
}

// Clone returns an independent copy of the state, on which commands can be tried. The copy discards
// its audit records and has no checkpoint to restore. It shares the stored objects, which are immutable.
func (c *Control) Clone() *Control {
	d := NewControl(nil, func([]byte) {})
	d.now, d.previous, d.index = c.now, c.previous, c.index
	d.cluster, d.revisions, d.pitfallBytes = c.cluster, c.revisions, c.pitfallBytes
	d.journal.restore(formats{c.journal.format, c.journal.rules}, c.journal.head)
	for _, p := range c.placements {
		p.Voters, p.Learners = slices.Clone(p.Voters), slices.Clone(p.Learners)
		d.placements = append(d.placements, p)
	}
	for i, codec := range d.tables {
		if codec.table != nil {
			codec.table.copyFrom(c.tables[i].table)
		}
	}
	return d
}
