package api

import "time"

// Roles of an agent in its fleet.
const (
	FleetRoleLeader    = "leader"
	FleetRoleCandidate = "candidate"
	FleetRoleFollower  = "follower"
)

// Candidacy is an agent's request to run for leader of a fleet.
type Candidacy struct {
	FleetID      string  `json:"fleet_id,omitempty" doc:"Defaults to the fleet named default"`
	AgentID      string  `json:"agent_id,omitempty"`
	CandidateID  string  `json:"candidate_id,omitempty" doc:"Alias of agent_id"`
	LeaseSeconds float64 `json:"lease_seconds,omitempty" doc:"How long leadership lasts without a heartbeat: 1 to 86400, default 120"`
}

// FleetLeader describes the current leader of a fleet.
type FleetLeader struct {
	FleetID    string     `json:"fleet_id"`
	LeaderID   string     `json:"leader_id,omitempty" doc:"Empty if the fleet has no leader"`
	Term       uint64     `json:"term" doc:"Fencing token, higher than the term of every earlier leader; external systems can reject lower terms"`
	Role       string     `json:"role,omitempty" enum:"leader,candidate,follower" doc:"Role of the calling agent"`
	Since      *time.Time `json:"since,omitempty"`
	EndsAt     *time.Time `json:"ends_at,omitempty" doc:"Time when leadership expires unless a heartbeat renews it. No other agent can lead before then, unless the leader resigns or is deregistered"`
	Candidates []string   `json:"candidates,omitempty"`
}

// FleetLeaders lists the fleets that have or had a leader.
type FleetLeaders struct {
	Leaders []FleetLeader `json:"leaders"`
}

// FleetHeartbeat is the response to a fleet member's heartbeat.
type FleetHeartbeat struct {
	HeartbeatAck
	Leader FleetLeader `json:"leader"`
}

// Distribution is a batch of tasks that a fleet's leader submits to the fleet.
type Distribution struct {
	FleetID string     `json:"fleet_id,omitempty"`
	AgentID string     `json:"agent_id"`
	Term    uint64     `json:"term" doc:"The agent's term as leader; the request is rejected if that term has ended"`
	Tasks   []TaskSpec `json:"tasks"`
}

// Distributed is the response to a [Distribution], with one verdict per task in request order.
type Distributed struct {
	Tasks []SubmitVerdict `json:"tasks"`
}
