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
// Its life cycle is the same as that of [Tasks].
type Control struct {
	cold    Cold
	journal journal
	now     int64
	index   uint64 // index of the log entry being applied

	cluster Cluster
	nodes   []Node   // by raft ID
	keys    []Key    // by key text; includes removed nodes
	removed []uint64 // permanently removed raft IDs, ascending
	agents  []*Agent // by ID; copy-on-write
	membership

	packs    []Pack    // by name
	bindings []Binding // by fleet

	tokens       []Token // by hash
	tokenChanges uint64  // not stored

	rekeys     []Rekey     // oldest first
	identities []*Identity // by agent; copy-on-write
	permits    []Permit    // by agent
	opinions   map[string][]Opinion

	certificates []*Certificate // by agent; copy-on-write
	demands      policies[Demands, *Demands]

	pitfalls       []*Pitfall // by fleet and ID; copy-on-write
	pitfallBytes   int        // approximate size of pitfalls
	pitfallChanges uint64     // not stored

	leaderships    []*Leadership // by fleet; copy-on-write
	leadersChanges uint64        // not stored

	cutoffs []storedCutoff // by key

	credentials       []*Credential // by name; copy-on-write
	credentialChanges uint64        // not stored
	callCounts        []callCount   // by node
	spends            []*Spend      // by day; copy-on-write
	budgets           []*Budget     // by name; copy-on-write
	shares            []*Share      // by budget, agent and meter; copy-on-write

	outlets       []*Outlet // by name; copy-on-write
	outletChanges uint64    // not stored

	documents       []*Document // by name; copy-on-write
	documentChanges uint64      // not stored

	retentions       policies[Retention, *Retention]
	recordRetentions policies[RecordRetention, *RecordRetention]
	strictness       policies[Strictness, *Strictness]
	autonomies       policies[Autonomy, *Autonomy]
	autonomyChanges  uint64 // not stored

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
	return &Control{cold: cold, journal: newJournal(ControlShard, appendRecord)}
}

// Cluster returns the cluster's identity.
func (c *Control) Cluster() Cluster { return c.cluster }

// Nodes returns the registered nodes, sorted by raft ID.
func (c *Control) Nodes() []Node { return slices.Clone(c.nodes) }

// Removed returns the raft IDs of removed nodes, in ascending order.
func (c *Control) Removed() []uint64 { return slices.Clone(c.removed) }

// Agents returns the registered agents, sorted by ID, with only their permitted capabilities.
func (c *Control) Agents() []Agent {
	out := make([]Agent, len(c.agents))
	for i, a := range c.agents {
		out[i] = c.permitted(a)
	}
	return out
}

// EachAgent is like Agents but calls fn for each agent without copying. fn must not modify or
// retain a.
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

// AgentAt returns the i-th agent in ID order.
func (c *Control) AgentAt(i int) Agent { return c.permitted(c.agents[i]) }

// Agent returns the agent with the given ID.
func (c *Control) Agent(id string) (Agent, bool) {
	if i, ok := c.agentAt(id); ok {
		return c.permitted(c.agents[i]), true
	}
	return Agent{}, false
}

// Head returns the head of the shard's audit chain.
func (c *Control) Head() Head { return c.journal.head }

// NowMillis returns the ledger time.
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
