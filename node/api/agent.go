package api

import (
	"encoding/json"
	"time"
)

// Manifest is an Agent Capability Manifest (Works With Agents, CC BY 4.0). The
// minimal form has agent_id and capabilities only.
type Manifest struct {
	AgentID      string          `json:"agent_id"`
	Name         string          `json:"name,omitempty" doc:"Agents with the same fleet, name and version share their evidence and certificate, if their tokens may act as NAME or NAME-*"`
	Version      string          `json:"version,omitempty" doc:"Identifies the code that the agent runs. Evidence and certificates apply to one version. The cluster replaces a value that starts with command: by a keyed hash"`
	Description  string          `json:"description,omitempty"`
	FleetID      string          `json:"fleet_id,omitempty" doc:"Defaults to the token's fleet"`
	Dedicated    bool            `json:"dedicated,omitempty" doc:"The agent receives only the tasks of its fleet and of the fleets that name that fleet as a pool. Always true if the token has a fleet. Other agents are shared by all open fleets"`
	Capabilities []Capability    `json:"capabilities"`
	MaxTasks     int             `json:"max_concurrent_tasks,omitempty" doc:"By default, limited only by how many tasks the agent requests"`
	Heartbeat    float64         `json:"heartbeat_seconds,omitempty" doc:"Heartbeat interval. After three missed heartbeats the agent is considered lost, even if it holds leases. If this is unset and the agent never sends a heartbeat, only its leases determine liveness"`
	Endpoint     string          `json:"endpoint,omitempty"`
	Tools        []string        `json:"tools,omitempty"`
	Blueprint    string          `json:"blueprint,omitempty" doc:"ID of the blueprint that the agent runs; each capability is then also offered as action@ID:target"`
	Handoffs     bool            `json:"takes_handoffs,omitempty" doc:"True if the agent reads its inbox and can be chosen for handoffs that name no receiver"`
	Limits       json.RawMessage `json:"limits,omitempty"`
	Metadata     json.RawMessage `json:"metadata,omitempty" doc:"Agent-supplied data; nothing in it is verified, including identity_sig"`

	Deployment   string `json:"deployment,omitempty" doc:"Set by the cluster: the deployment whose standing the agent shares"`
	RegisteredBy string `json:"registered_by,omitempty" doc:"Set by the cluster: the name of the agent's token, whose own tasks earn the agent nothing"`
}

// CommandVersion is the prefix of a [Manifest] version that is the digest of a command.
const CommandVersion = "command:"

// Capability is an action that an agent can perform on a target. Its short JSON form is the string
// "action:target".
type Capability struct {
	Action        string   `json:"action"`
	Target        string   `json:"target" doc:"Use * for all targets of the action"`
	Confidence    *float64 `json:"confidence,omitempty" doc:"Declared success rate from 0 to 1, used only as a prior"`
	MaxConcurrent int      `json:"max_concurrent,omitempty"`
	AvgSeconds    float64  `json:"avg_duration_seconds,omitempty"`
	Description   string   `json:"description,omitempty"`
}

// UnmarshalJSON accepts the full form and the string "action:target".
func (c *Capability) UnmarshalJSON(b []byte) error {
	if len(b) > 0 && b[0] == '"' {
		var s string
		if err := json.Unmarshal(b, &s); err != nil {
			return err
		}
		a, t, err := SplitCapability(s)
		if err != nil {
			return err
		}
		*c = Capability{Action: a, Target: t}
		return nil
	}
	type plain Capability
	return json.Unmarshal(b, (*plain)(c))
}

// Agent states.
const (
	AgentHealthy      = "healthy"
	AgentDraining     = "draining"
	AgentUnresponsive = "unresponsive"
	AgentOffline      = "offline"
)

// Additional states that an agent can report. A degraded or busy agent ranks below healthy ones. A
// stuck or offline agent receives no tasks.
const (
	AgentDegraded = "degraded"
	AgentBusy     = "busy"
	AgentStuck    = "stuck"
)

// RestAfter is the number of consecutive failed tasks after which an agent backs off from tasks
// that other agents complete more reliably.
const RestAfter = 5

// Agent is a registered agent and its current status.
type Agent struct {
	Manifest
	State         string     `json:"state"`
	StateReason   string     `json:"state_reason,omitempty"`
	RegisteredAt  time.Time  `json:"registered_at"`
	LastHeartbeat *time.Time `json:"last_heartbeat_at,omitempty"`
	Load          float64    `json:"load" doc:"Last reported load, from 0 to 1"`
	CurrentTasks  int        `json:"current_tasks"`
	Abandoned     int        `json:"abandoned_handlers,omitempty" doc:"Handlers that still run after their stop signal, and have lost their slots"`
	NodeID        string     `json:"node_id,omitempty" doc:"Node that the agent is connected to"`
	Completed     uint64     `json:"completed_tasks" doc:"Completed attempts, counted since measured_since"`
	Failed        uint64     `json:"failed_tasks"`
	Success       float64    `json:"measured_success" doc:"Smoothed share of completed attempts"`
	Lost          uint64     `json:"lost_tasks" doc:"Leases that ended without the agent reporting an outcome"`
	Trust         float64    `json:"measured_trust" doc:"Report rate, not the trust score: the smoothed share of leases for which the agent reported an outcome"`
	Score         float64    `json:"trust_score,omitempty" doc:"Trust score; see GET /v1/trust/{id} for its components"`
	MeasuredBy    string     `json:"measured_by,omitempty" doc:"Node that reported the counts"`
	MeasuredFrom  time.Time  `json:"measured_since,omitzero" doc:"Time when the cluster started counting; earlier attempts are not included"`
	Says          string     `json:"reported_state,omitempty" doc:"Self-reported state, unless healthy: degraded, busy, stuck, offline or draining"`
	Up            float64    `json:"up_seconds,omitempty" doc:"The part of watched_seconds during which the agent was healthy"`
	Watched       float64    `json:"watched_seconds,omitempty"`
	AgentVersion  string     `json:"agent_version,omitempty" doc:"Digest of the manifest's version, model, blueprint, capabilities and tools. Evidence and certificates apply to this value. Omitted in lists"`
	Available     []string   `json:"available_capabilities,omitempty" doc:"Declared capabilities for which the agent can currently receive tasks; empty if it takes no work"`
	Rank          *Rank      `json:"rank,omitempty" doc:"Explanation of the agent's rank; set when the query names an action"`
}

// Rank explains an agent's position among the agents with a capability.
type Rank struct {
	Score   float64 `json:"score" doc:"Higher is better"`
	Success float64 `json:"success" doc:"Estimated success rate for the queried capability"`
	Load    float64 `json:"load" doc:"The larger of the reported load and the fraction of max_concurrent_tasks in use"`
	Trust   float64 `json:"trust" doc:"The agent's trust score"`
	Why     string  `json:"why"`

	Bonus float64 `json:"bonus,omitempty" doc:"The part of the score that rewards uncertainty, so that untried agents get tasks"`
	Good  float64 `json:"good,omitempty" doc:"Weight of the good results behind success"`
	Bad   float64 `json:"bad,omitempty" doc:"Weight of the bad results behind success"`
}

// AgentFilter selects agents; zero fields match all.
type AgentFilter struct {
	Action  string `query:"action"`
	Target  string `query:"target"`
	FleetID string `query:"fleet_id"`
	State   string `query:"state"`
	Limit   int    `query:"limit"`
	Cursor  string `query:"cursor"`
}

// AgentPage is one page of agents. If the filter names an action, the best-ranked agent is first.
type AgentPage struct {
	Agents      []Agent `json:"agents"`
	Count       int     `json:"count"`
	Recommended string  `json:"recommended,omitempty"`
	NextCursor  string  `json:"next_cursor,omitempty"`
}

// Heartbeat is an agent's periodic status report.
type Heartbeat struct {
	Load         float64 `json:"load,omitempty"`
	CurrentTasks int     `json:"current_tasks,omitempty"`
	State        string  `json:"state,omitempty" enum:"healthy,degraded,busy,stuck,offline,draining" doc:"An agent that is stuck, offline or draining receives no tasks"`
	Status       string  `json:"status,omitempty" doc:"Alias of state"`
}

// AgentHeartbeat is one heartbeat in a batch.
type AgentHeartbeat struct {
	AgentID      string  `json:"agent_id"`
	Load         float64 `json:"load,omitempty"`
	CurrentTasks int     `json:"current_tasks,omitempty"`
	State        string  `json:"state,omitempty" enum:"healthy,degraded,busy,stuck,offline,draining"`
}

// Heartbeats is a batch of heartbeats from agents that share a host or process.
type Heartbeats struct {
	Heartbeats []AgentHeartbeat   `json:"heartbeats" doc:"At most 1,024"`
	Abandoned  *AbandonedHandlers `json:"abandoned_handlers,omitempty" doc:"A worker's handlers that ignore their stop signal. The report is no heartbeat, and expires after 30 seconds"`
	Keepalive  *Keepalive         `json:"keepalive,omitempty" doc:"Shows that a worker's process runs. It is no heartbeat, so missing it ends no lease"`
}

// HeartbeatsAck is the response to [Heartbeats]. It lists the rejected heartbeats.
type HeartbeatsAck struct {
	Refused         []RefusedHeartbeat `json:"refused,omitempty"`
	IntervalSeconds float64            `json:"interval_seconds,omitempty"`
}

// RefusedHeartbeat is a rejected heartbeat and its error.
type RefusedHeartbeat struct {
	AgentID string `json:"agent_id"`
	Error   *Error `json:"error"`
}

// HeartbeatAck is the response to a [Heartbeat]. It gives the interval until the next one.
type HeartbeatAck struct {
	AgentID         string  `json:"agent_id"`
	State           string  `json:"state"`
	IntervalSeconds float64 `json:"interval_seconds"`
}
