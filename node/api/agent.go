package api

import (
	"encoding/json"
	"time"
)

// Manifest is an Agent Capability Manifest (Works With Agents, CC BY 4.0). The
// minimal form has agent_id and capabilities only.
type Manifest struct {
	AgentID      string          `json:"agent_id"`
	Name         string          `json:"name,omitempty"`
	Version      string          `json:"version,omitempty"`
	Description  string          `json:"description,omitempty"`
	FleetID      string          `json:"fleet_id,omitempty"`
	Capabilities []Capability    `json:"capabilities"`
	MaxTasks     int             `json:"max_concurrent_tasks,omitempty" doc:"Default: as many as it asks for"`
	Heartbeat    float64         `json:"heartbeat_seconds,omitempty" doc:"A promise to send a heartbeat so often: after three that did not come the agent is lost, whatever it holds. Without one, and without a heartbeat ever sent, its leases alone count"`
	Endpoint     string          `json:"endpoint,omitempty"`
	Tools        []string        `json:"tools,omitempty"`
	Blueprint    string          `json:"blueprint,omitempty" doc:"The ID of the blueprint that it runs by. It then does each of its capabilities as action@ID:target, too"`
	Handoffs     bool            `json:"takes_handoffs,omitempty" doc:"It reads its inbox: other agents' tasks may be offered to it when nobody names a receiver"`
	Limits       json.RawMessage `json:"limits,omitempty"`
	Metadata     json.RawMessage `json:"metadata,omitempty" doc:"The agent's words, which nothing checks, an identity_sig included"`
}

// Capability is one thing an agent can do. In JSON the short form is the
// string "action:target".
type Capability struct {
	Action        string   `json:"action"`
	Target        string   `json:"target" doc:"* stands for every target of the action"`
	Confidence    *float64 `json:"confidence,omitempty" doc:"0 to 1; the declared success rate, a prior only"`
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

// What agents say of themselves beside healthy and draining. Who is degraded or busy
// is asked for later than others; who is stuck or offline takes no work.
const (
	AgentDegraded = "degraded"
	AgentBusy     = "busy"
	AgentStuck    = "stuck"
)

// RestAfter is the number of consecutive failed attempts after which an agent backs off
// from work that other agents are doing better.
const RestAfter = 5

// Agent is a registered agent as the cluster knows it.
type Agent struct {
	Manifest
	State         string     `json:"state"`
	StateReason   string     `json:"state_reason,omitempty"`
	RegisteredAt  time.Time  `json:"registered_at"`
	LastHeartbeat *time.Time `json:"last_heartbeat_at,omitempty"`
	Load          float64    `json:"load" doc:"0 to 1, as last reported"`
	CurrentTasks  int        `json:"current_tasks"`
	NodeID        string     `json:"node_id,omitempty" doc:"Where it is connected"`
	Completed     uint64     `json:"completed_tasks" doc:"Attempts, as measured_by counted them since measured_since"`
	Failed        uint64     `json:"failed_tasks"`
	Success       float64    `json:"measured_success" doc:"Smoothed share of completed attempts"`
	Lost          uint64     `json:"lost_tasks" doc:"Leases that ended without a word of it"`
	Trust         float64    `json:"measured_trust" doc:"Smoothed share of leases it ended itself"`
	Score         float64    `json:"trust_score,omitempty" doc:"The published score; GET /v1/trust/{id} has its parts"`
	MeasuredBy    string     `json:"measured_by,omitempty" doc:"The node whose counts these are"`
	MeasuredFrom  time.Time  `json:"measured_since,omitzero" doc:"When that node began to count; earlier attempts are not in the counts"`
	Says          string     `json:"reported_state,omitempty" doc:"What it says of itself, if that is not healthy: degraded, busy, stuck, offline or draining"`
	Up            float64    `json:"up_seconds,omitempty" doc:"For how much of watched_seconds it was well"`
	Watched       float64    `json:"watched_seconds,omitempty"`
	Available     []string   `json:"available_capabilities,omitempty" doc:"Of those it declares, what it can be given now; none: it takes no work"`
	Rank          *Rank      `json:"rank,omitempty" doc:"When an action is asked for: why the agent stands where it does"`
}

// Rank explains an agent's place among those that can do something.
type Rank struct {
	Score   float64 `json:"score" doc:"The higher, the better"`
	Success float64 `json:"success" doc:"As measured_success"`
	Load    float64 `json:"load" doc:"The larger of what it says and its share of max_concurrent_tasks"`
	Trust   float64 `json:"trust" doc:"As measured_trust"`
	Why     string  `json:"why"`
}

// AgentFilter selects agents; zero fields match all.
type AgentFilter struct {
	Action, Target, FleetID, State string
	Limit                          int
	Cursor                         string
}

// AgentPage is one page of agents, best first when an action was asked for.
type AgentPage struct {
	Agents      []Agent `json:"agents"`
	Count       int     `json:"count"`
	Recommended string  `json:"recommended,omitempty"`
	NextCursor  string  `json:"next_cursor,omitempty"`
}

// Heartbeat is what an agent says of itself.
type Heartbeat struct {
	Load         float64 `json:"load,omitempty"`
	CurrentTasks int     `json:"current_tasks,omitempty"`
	State        string  `json:"state,omitempty" enum:"healthy,degraded,busy,stuck,offline,draining" doc:"stuck, offline and draining: it takes no work"`
	Status       string  `json:"status,omitempty" doc:"Alias of state"`
}

// AgentHeartbeat is a heartbeat among many.
type AgentHeartbeat struct {
	AgentID      string  `json:"agent_id"`
	Load         float64 `json:"load,omitempty"`
	CurrentTasks int     `json:"current_tasks,omitempty"`
	State        string  `json:"state,omitempty" enum:"healthy,degraded,busy,stuck,offline,draining"`
}

// Heartbeats are those of agents that share a host, or a program.
type Heartbeats struct {
	Heartbeats []AgentHeartbeat `json:"heartbeats" doc:"1,024 at most"`
}

// HeartbeatsAck names the agents whose heartbeats were refused.
type HeartbeatsAck struct {
	Refused         []RefusedHeartbeat `json:"refused,omitempty"`
	IntervalSeconds float64            `json:"interval_seconds,omitempty"`
}

// RefusedHeartbeat says why.
type RefusedHeartbeat struct {
	AgentID string `json:"agent_id"`
	Error   *Error `json:"error"`
}

// HeartbeatAck tells the agent when to come again.
type HeartbeatAck struct {
	AgentID         string  `json:"agent_id"`
	State           string  `json:"state"`
	IntervalSeconds float64 `json:"interval_seconds"`
}
