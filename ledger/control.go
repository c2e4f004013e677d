package ledger

import (
	"bytes"
	"slices"
)

// Cluster is the cluster's identity. Name is empty until the cluster has formed.
type Cluster struct {
	ID     [16]byte
	Name   string
	Shards uint32
}

// Agent is a registered agent.
type Agent struct {
	ID               string
	Manifest         []byte // JSON as registered; shared, read-only
	Capabilities     []CapabilitySpec
	MaxTasks         uint32
	State            AgentStatus
	Reason           string // reason for the current State
	Incarnation      uint64 // log index of the command that created this registration
	RegisteredMillis int64
	UpdatedMillis    int64

	revision uint64 // of the last unchanged re-registration; see as_of.go
}

// AgentEvent reports that an agent registered, changed state or deregistered.
type AgentEvent struct {
	ID          string
	From, State AgentStatus // From is 0 for a new agent
	Index       uint64
	Reason      string
}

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
	outlets     controlTable[Outlet, *Outlet]
	undelivered controlTable[Undelivered, *Undelivered]
	managers    controlTable[manager, *manager]
	documents   controlTable[Document, *Document]
	resources   controlTable[Resource, *Resource]
	tallies     controlTable[Tally, *Tally]
	tallyLog    controlTable[TallyLog, *TallyLog]

	retentions       controlTable[Retention, *Retention]
	recordRetentions controlTable[RecordRetention, *RecordRetention]
	strictness       controlTable[Strictness, *Strictness]
	autonomies       controlTable[Autonomy, *Autonomy]
	demands          controlTable[Demands, *Demands]

	tables       []tableCodec // in digest order
	revisions    [256]uint64  // by Table; not stored
	pitfallBytes int          // approximate size of pitfalls

	dirty   []rowName // rows changed since the last Freeze
	changed []rowName // rows changed by the current command
	changes uint64    // see Changed
	events  []AgentEvent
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

// Cluster returns the cluster's identity.
func (c *Control) Cluster() Cluster { return c.cluster }

// Nodes returns the registered nodes, sorted by raft ID.
func (c *Control) Nodes() []Node { return c.nodes.values() }

// Removed returns the raft IDs of removed nodes, in ascending order.
func (c *Control) Removed() []uint64 {
	var ids []uint64
	for _, x := range c.removed.rows {
		ids = append(ids, x.id)
	}
	return ids
}

// Agents returns the registered agents, sorted by ID, with only their permitted capabilities.
func (c *Control) Agents() []Agent {
	out := make([]Agent, len(c.agents.rows))
	for i, a := range c.agents.rows {
		out[i] = c.permitted(a)
	}
	return out
}

// EachAgent is like Agents but calls fn for each agent without copying. fn must not modify or
// retain a.
func (c *Control) EachAgent(fn func(i int, a *Agent)) {
	var x Agent
	for i, a := range c.agents.rows {
		if len(c.permits.rows) > 0 {
			x = c.permitted(a)
			a = &x
		}
		fn(i, a)
	}
}

// AgentAt returns the i-th agent in ID order.
func (c *Control) AgentAt(i int) Agent { return c.permitted(c.agents.rows[i]) }

// Agent returns the agent with the given ID.
func (c *Control) Agent(id string) (Agent, bool) {
	if a := c.agents.get(id); a != nil {
		return c.permitted(a), true
	}
	return Agent{}, false
}

// Head returns the head of the shard's audit chain.
func (c *Control) Head() Head { return c.journal.head }

// NowMillis returns the ledger time.
func (c *Control) NowMillis() int64 { return c.now }

func (c *Control) node(raftID uint64) *Node { return c.nodes.get(raftName(raftID)) }

func (c *Control) isRemoved(raftID uint64) bool { return c.removed.get(raftName(raftID)) != nil }

func sameRegistration(a *Agent, r *AgentRegister) bool {
	return bytes.Equal(a.Manifest, r.Manifest) && slices.Equal(a.Capabilities, r.Capabilities) && a.MaxTasks == r.MaxTasks
}
