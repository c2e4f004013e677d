package ledger

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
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
	Manifest         []byte // JSON as registered; shared, read only
	Capabilities     []CapabilitySpec
	MaxTasks         uint32
	State            AgentStatus
	Reason           string // why it is in State
	Incarnation      uint64 // of this registration: the log index of its command
	RegisteredMillis int64
	UpdatedMillis    int64

	revision uint64 // of the last unchanged re-registration; see as_of.go
}

// AgentEvent says that an agent registered, changed state or is gone.
type AgentEvent struct {
	ID          string
	From, State AgentStatus // From 0: it is new
	Index       uint64
	Reason      string
}

// Control is the state machine of the control shard: the cluster, its nodes and the
// registered agents. All of it is small and stays in memory, and the checkpoint holds a
// row for each. Callers use it as they use [Tasks].
type Control struct {
	cold    Cold
	journal journal
	now     int64
	index   uint64 // of the entry being applied

	cluster Cluster
	nodes   []Node   // by raft ID
	keys    []Key    // by text; of removed nodes as well
	removed []uint64 // raft IDs that never return, ascending
	agents  []*Agent // by ID; an Agent is replaced, never changed
	membership

	packs    []Pack    // by name
	bindings []Binding // by fleet

	tokens       []Token // by hash
	tokenChanges uint64  // not stored

	rekeys     []Rekey     // the newest last
	identities []*Identity // by agent; an Identity is replaced, never changed
	permits    []Permit    // by agent
	opinions   map[string][]Opinion

	certificates []*Certificate // by agent; a Certificate is replaced, never changed
	demands      policies[Demands, *Demands]

	pitfalls       []*Pitfall // by fleet and ID; a Pitfall is replaced, never changed
	pitfallBytes   int        // what they take, about
	pitfallChanges uint64     // not stored

	leaderships    []*Leadership // by fleet; a Leadership is replaced, never changed
	leadersChanges uint64        // not stored

	cutoffs []storedCutoff // by key

	credentials       []*Credential // by name; a Credential is replaced, never changed
	credentialChanges uint64        // not stored
	callCounts        []callCount   // by node
	spends            []*Spend      // by day; a Spend is replaced, never changed
	budgets           []*Budget     // by name; a Budget is replaced, never changed
	shares            []*Share      // by budget, agent and meter; a Share is replaced, never changed

	outlets       []*Outlet // by name; an Outlet is replaced, never changed
	outletChanges uint64    // not stored

	documents       []*Document // by name; a Document is replaced, never changed
	documentChanges uint64      // not stored

	retentions       policies[Retention, *Retention]
	recordRetentions policies[RecordRetention, *RecordRetention]
	strictness       policies[Strictness, *Strictness]
	autonomies       policies[Autonomy, *Autonomy]
	autonomyChanges  uint64 // not stored

	dirty   []rowName // rows changed since the last Freeze
	changed []rowName // by this command
	changes uint64    // see Changed
	events  []AgentEvent
}

// ControlShard is the number of the control shard.
const ControlShard = 0

// Limits of what a control command carries, above what a node lets in.
const (
	maxManifestBytes = 256 << 10
	maxCapabilities  = 1 << 10
	maxMembers       = 1 << 10
	maxConfidence    = 1000 // thousandths
)

// NewControl makes the state machine of the control shard. appendRecord is that of
// [NewTasks]. Callers call Restore first.
func NewControl(cold Cold, appendRecord func([]byte)) *Control {
	return &Control{cold: cold, journal: newJournal(ControlShard, appendRecord)}
}

// Cluster is the cluster's identity.
func (c *Control) Cluster() Cluster { return c.cluster }

// Nodes are the registered nodes, by raft ID.
func (c *Control) Nodes() []Node { return slices.Clone(c.nodes) }

// Removed are the raft IDs of removed nodes, ascending.
func (c *Control) Removed() []uint64 { return slices.Clone(c.removed) }

// Agents are the registered agents, by ID, with the capabilities that they may use.
func (c *Control) Agents() []Agent {
	out := make([]Agent, len(c.agents))
	for i, a := range c.agents {
		out[i] = c.permitted(a)
	}
	return out
}

// EachAgent calls fn with what Agents lists, without a copy: read only, and not kept.
func (c *Control) EachAgent(fn func(i int, a *Agent)) {
	var x Agent
	for i, a := range c.agents {
		if len(c.permits) > 0 {
			x = c.permitted(a)
			a = &x
		}
		fn(i, a)
	}
}

// AgentAt is the one of a number in that list.
func (c *Control) AgentAt(i int) Agent { return c.permitted(c.agents[i]) }

// Agent is one agent.
func (c *Control) Agent(id string) (Agent, bool) {
	if i, ok := c.agentAt(id); ok {
		return c.permitted(c.agents[i]), true
	}
	return Agent{}, false
}

// Head is the end of the shard's audit chain.
func (c *Control) Head() Head { return c.journal.head }

// NowMillis is the ledger's time.
func (c *Control) NowMillis() int64 { return c.now }

func (c *Control) agentAt(id string) (int, bool) {
	return slices.BinarySearchFunc(c.agents, id, func(a *Agent, id string) int { return strings.Compare(a.ID, id) })
}

func (c *Control) nodeAt(raftID uint64) (int, bool) {
	return slices.BinarySearchFunc(c.nodes, raftID, func(n Node, id uint64) int { return cmp.Compare(n.RaftID, id) })
}

func (c *Control) isRemoved(raftID uint64) bool {
	_, ok := slices.BinarySearch(c.removed, raftID)
	return ok
}

func sameRegistration(a *Agent, r *AgentRegister) bool {
	return bytes.Equal(a.Manifest, r.Manifest) && slices.Equal(a.Capabilities, r.Capabilities) && a.MaxTasks == r.MaxTasks
}
