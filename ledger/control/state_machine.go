package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Control is the state machine of the control shard. It holds the cluster, its nodes and the
// registered agents. This state is small and stays in memory, with one checkpoint row per object.
// Only the costs of proxied calls are read from the checkpoint on demand.
// Its life cycle is the same as that of task.Tasks.
type Control struct {
	cold     shard.Cold
	journal  journal.Journal
	now      int64
	previous int64  // now, before the current log entry
	index    uint64 // index of the log entry being applied

	cluster Cluster
	membership
	nodes   controlTable[nodeRow, *nodeRow]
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
	skipped      controlTable[skippedRow, *skippedRow]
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

	customerAccounts customerTable
	overrides        customerTable
	contended        map[string]*Account       // by row key: the customers' accounts that have a queue
	fleetless        map[FleetlessCaller]int64 // time of the last call; not stored

	retentions       controlTable[Retention, *Retention]
	recordRetentions controlTable[RecordRetention, *RecordRetention]
	strictness       controlTable[Strictness, *Strictness]
	autonomies       controlTable[Autonomy, *Autonomy]
	demands          controlTable[Demands, *Demands]

	tables       []tableCodec // in digest order
	revisions    [256]uint64  // by Table; not stored
	pitfallBytes int          // approximate size of pitfalls

	dirty   []rowName        // rows changed since the last Freeze
	purged  []shard.KeyRange // see Purgeable
	changed []rowName        // rows changed by the current command
	changes uint64           // see Changed
	events  []AgentEvent
	change  objectChange
}

// Limits for control commands, above the API's own limits.
const (
	maxManifestBytes = 256 << 10
	maxCapabilities  = 1 << 10
	maxConfidence    = 1000 // thousandths
)

// NewControl returns the state machine of the control shard. See task.NewTasks for appendRecord. Call
// Restore before any other method.
func NewControl(cold shard.Cold, appendRecord func([]byte)) *Control {
	c := new(Control)
	c.reset(cold, appendRecord)
	return c
}

// Head returns the head of the shard's audit chain.
func (c *Control) Head() shard.Head { return c.journal.Head }

// NowMillis returns the ledger time.
func (c *Control) NowMillis() int64 { return c.now }

// Apply applies one log command; see task.Tasks.Apply.
func (c *Control) Apply(at shard.At, cmd []byte, events []AgentEvent) (shard.Outcome, []AgentEvent) {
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

func (c *Control) decide(b []byte) shard.Outcome {
	x, err := decodeEntry(b)
	if err != nil {
		panic(fmt.Sprintf("ledger: control shard entry %d: %v", c.index, err))
	}
	if o, early := c.journal.RejectNewerFormat(wire.Kind(b[1])); early {
		return o
	}
	if a, ok := x.(*shard.Attributed); ok {
		return c.applyOwned(a)
	}
	if c.journal.Rules >= shard.Format4 {
		return c.applyOwned(&shard.Attributed{Command: x})
	}
	return c.apply(x)
}

// apply applies a decoded command, without regard to ownership.
func (c *Control) apply(x shard.Command) shard.Outcome {
	switch x := x.(type) {
	case command:
		return commands[x.CommandKind()].apply(c, x)
	case *shard.AuditFormat:
		return c.journal.SetRecordVersion(x, c.index, c.now)
	case *shard.Format:
		return c.raiseFormat(x)
	case *shard.ClockStep:
		return c.clockStep(x)
	case *shard.ClusterRestored:
		return c.restored(x)
	}
	return invalid("not a command of the control shard")
}

func (c *Control) raiseFormat(x *shard.Format) shard.Outcome {
	o := c.journal.RaiseFormat(x, c.index, c.now)
	if !o.Replayed {
		c.revisions[TableFormat]++
		c.replan() // the control shard may get more voters
	}
	if !o.Replayed && x.Version >= shard.Format4 && c.Format4Millis() == 0 {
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

// invalid rejects a command that no state could accept.
func invalid(detail string) shard.Outcome { return shard.Outcome{Code: shard.Invalid, Detail: detail} }

func invalidf(format string, args ...any) shard.Outcome { return invalid(fmt.Sprintf(format, args...)) }

func (c *Control) record(r shard.Record) {
	r.Index, r.TimeMillis = c.index, c.now
	if r.Fleet == "" && r.Agent != "" {
		r.Fleet = c.Owner(r.Agent)
	}
	c.addChange(&r)
	c.journal.Write(&r)
}

func (c *Control) emitEvent(id string, from, to AgentStatus, reason string) {
	c.events = append(c.events, AgentEvent{ID: id, From: from, State: to, Index: c.index, Reason: reason})
}

// restored replaces the cluster's identity and members, and permanently removes the old nodes.
func (c *Control) restored(x *shard.ClusterRestored) shard.Outcome {
	if c.journal.Rules >= shard.Format4 && x.Salvaged() {
		c.historyLost(x)
		return shard.Outcome{}
	}
	if detail := x.Problem(); detail != "" {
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
		c.nodes.put((*nodeRow)(&x.Members[i]))
	}
	c.historyLost(x)
	return shard.Outcome{}
}

const lossesDocument = ClassRestore + "/losses"

// historyLost ends the fleet leaders' terms. Since format 4, agents also count as healthy only after their next contact.
func (c *Control) historyLost(x *shard.ClusterRestored) {
	loss := c.journal.RecordLoss(x, c.index, c.previous, c.now)
	c.restoredLeaders(x.EpochFloor)
	c.skipDowntime()
	if c.journal.Rules < shard.Format4 {
		return
	}
	c.documents.put(&Document{Name: lossesDocument, Text: journal.Losses(c.Losses()).With(loss).Append(nil), Millis: c.now})
	for _, a := range c.agents.values() {
		if a.State == AgentHealthy {
			c.agentState(&AgentState{ID: a.ID, State: AgentUnresponsive, Reason: "not seen since the cluster was recovered"})
		}
	}
}

// Losses returns the shard's latest losses of history, oldest first.
func (c *Control) Losses() []shard.Loss {
	d, _ := c.documents.value(lossesDocument)
	r := wire.NewReader(d.Text)
	return journal.ReadLosses(&r)
}

// MaxClockSteps limits the steps that the control shard stores. A new one replaces the shortest.
const MaxClockSteps = 64

// SkippedTimes returns the intervals that clock steps skipped, oldest first.
func (c *Control) SkippedTimes() []shard.SkippedTime {
	return convertRows(c.skipped.rows, func(s *skippedRow) shard.SkippedTime { return shard.SkippedTime(*s) })
}

func (c *Control) clockStep(x *shard.ClockStep) shard.Outcome {
	step := shard.SkippedTime{FromMillis: c.now, ToMillis: x.ToMillis}
	if step.ToMillis <= step.FromMillis {
		return shard.Outcome{Replayed: true}
	}
	c.now = step.ToMillis
	for _, old := range slices.Clone(c.leaderships.rows) {
		if l := c.leadership(old.Fleet); step.Postpone(&l.EndMillis) || step.Postpone(&l.ElectMillis) {
			c.putLeadership(l)
		}
	}
	c.skipped.put((*skippedRow)(&step))
	if len(c.skipped.rows) > MaxClockSteps {
		byLength := func(a, b *skippedRow) int {
			return cmp.Compare(shard.SkippedTime(*a).Millis(), shard.SkippedTime(*b).Millis())
		}
		c.skipped.remove(slices.MinFunc(c.skipped.rows, byLength).key())
	}
	c.record(shard.Record{Verb: shard.VerbClockStep, Detail: step.Detail()})
	return shard.Outcome{}
}

// Clone returns an independent copy of the state, on which commands can be tried. The copy discards
// its audit records and has no checkpoint to restore. It shares the stored objects, which are immutable.
func (c *Control) Clone() *Control {
	d := NewControl(nil, func([]byte) {})
	d.now, d.previous, d.index = c.now, c.previous, c.index
	d.cluster, d.revisions, d.pitfallBytes = c.cluster, c.revisions, c.pitfallBytes
	d.journal.Restore(journal.Formats{Records: c.journal.RecordVersion, Rules: c.journal.Rules}, c.journal.Head)
	maps.Copy(d.contended, c.contended)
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

// Format returns the shard's ledger format.
func (c *Control) Format() uint8 { return c.journal.Rules }

// AuditVersion returns the version of the audit records that the shard writes.
func (c *Control) AuditVersion() uint8 { return c.journal.RecordVersion }
