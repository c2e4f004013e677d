package api

import (
	"encoding/json"
	"time"
)

// Measured tiers. They name ranges of the trust score, like the levels.
const (
	TrustUnproven = "unproven" // fewer than ProvenLeases have ended
	TrustLow      = "low"      // LevelUntrusted or LevelLearning
	TrustFair     = "fair"     // LevelReliable
	TrustHigh     = "high"     // LevelTrusted
)

// ProvenLeases is the number of attempts after which an agent has a measured tier.
const ProvenLeases = 20

// Report rates ([Trust.Trust]) from which earlier releases derived the measured tier. The tier now
// follows the score.
const (
	FairTrust = 0.8
	HighTrust = 0.95
)

// Works With Agents trust tiers, based on the trust score.
const (
	LevelTrusted   = "trusted"   // at least TrustedScore
	LevelReliable  = "reliable"  // at least ReliableScore
	LevelLearning  = "learning"  // at least LearningScore
	LevelUntrusted = "untrusted" // below LearningScore
)

// Thresholds of the Works With Agents tiers.
const (
	TrustedScore  = 0.8
	ReliableScore = 0.6
	LearningScore = 0.4
)

// Autonomy is the minimum trust tier that an agent needs to receive a fleet's tasks without human
// approval.
type Autonomy struct {
	FleetID     string     `json:"fleet_id,omitempty" doc:"* sets the default for fleets without their own setting"`
	Tier        string     `json:"tier" enum:"learning,reliable,trusted" doc:"Empty in a response if there is no minimum"`
	MinEvidence int        `json:"min_evidence,omitempty" doc:"Number of results that the agent's current version needs for the task's capability, at a success rate that reaches the tier; at most 250. With 0, a new agent counts as reliable"`
	By          string     `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
	SetAt       *time.Time `json:"set_at,omitempty"`
}

// TrustPart is one component of a trust score.
type TrustPart struct {
	Name     string  `json:"name" enum:"success_rate,pitfalls,skills,peer_rating,uptime"`
	Weight   float64 `json:"weight"`
	Value    float64 `json:"value" doc:"0 to 1"`
	Measured bool    `json:"measured" doc:"False if the cluster has no data for this component, which is then excluded from the score"`
}

// TrustDay is the score at the end of a day or, for today, the current score.
type TrustDay struct {
	Date  string  `json:"date" doc:"YYYY-MM-DD, UTC"`
	Score float64 `json:"score"`
}

// TrustHistory is an agent's daily score for up to 30 days, oldest first.
type TrustHistory struct {
	AgentID string     `json:"agent_id"`
	Days    []TrustDay `json:"days"`
}

// Rating is one agent's rating of another.
type Rating struct {
	From   string  `json:"from_agent"`
	To     string  `json:"to_agent" doc:"The rated agent. One of the two must have submitted or handed off a task to the other, or they must have shared a session"`
	Rating float64 `json:"rating" doc:"1 to 5; replaces any earlier rating"`
}

// TrustClaims is data that an agent reports about itself. It is displayed but does not affect the
// score.
type TrustClaims struct {
	AgentID string          `json:"agent_id"`
	Claims  json.RawMessage `json:"claims" doc:"Any JSON up to 1 KiB"`
}

// Trust holds an agent's trust score and the measurements behind it. Level and Tier are ranges of
// the score. The measurements are replicated and included in backups.
type Trust struct {
	AgentID      string    `json:"agent_id"`
	FleetID      string    `json:"fleet_id,omitempty"`
	Tier         string    `json:"tier" enum:"unproven,low,fair,high" doc:"unproven before 20 attempts; then high if the level is trusted, fair if it is reliable, and otherwise low"`
	Trust        float64   `json:"trust" doc:"Report rate; see score for trust. Share of leases for which the agent reported an outcome, from 0 to 1: (completed+failed+1)/(completed+failed+lost+2)"`
	Success      float64   `json:"success" doc:"Share of completed attempts, from 0 to 1, with the declared confidence as the prior"`
	Completed    uint64    `json:"completed_tasks"`
	Failed       uint64    `json:"failed_tasks"`
	Lost         uint64    `json:"lost_tasks"`
	MeasuredBy   string    `json:"measured_by" doc:"Node that reported the counts, normally the control shard's leader"`
	MeasuredFrom time.Time `json:"measured_since" doc:"Time when the cluster started counting"`

	Score  float64         `json:"score" doc:"Works With Agents trust score from 0 to 1, computed from the measured components"`
	Level  string          `json:"level" enum:"trusted,reliable,learning,untrusted" doc:"Works With Agents tier for the score"`
	Parts  []TrustPart     `json:"parts"`
	Raters int             `json:"raters,omitempty" doc:"Number of agents that rated this agent"`
	Claims json.RawMessage `json:"claims,omitempty" doc:"Self-reported data, which does not affect the score"`
}

// TrustFilter selects agents by trust tier; an empty tier matches all.
type TrustFilter struct {
	Tier   string `query:"tier"`
	Limit  int    `query:"limit"`
	Cursor string `query:"cursor"`
}

// TrustPage is one page of trust measurements, sorted by agent ID.
type TrustPage struct {
	Trust      []Trust `json:"trust"`
	NextCursor string  `json:"next_cursor,omitempty"`
}
