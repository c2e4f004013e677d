package api

import "time"

// TaskVerdict is a judgment of a completed task's result. It counts towards the evidence of the
// agent that produced the result.
type TaskVerdict struct {
	Correct bool   `json:"correct" doc:"False counts the attempt as a failure of the agent. The task stays completed"`
	Reason  string `json:"reason,omitempty"`
	EvalSet string `json:"eval_set,omitempty" doc:"Digest of the eval set that the task belongs to"`
	By      string `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
}

// Evidence is the record of one version of an agent for one capability. Old outcomes have less
// weight, so the counts are fractional.
type Evidence struct {
	AgentID    string  `json:"agent_id"`
	Capability string  `json:"capability"`
	Version    string  `json:"version"`
	Good       float64 `json:"good" doc:"Weight of completed tasks that were not judged wrong"`
	Bad        float64 `json:"bad" doc:"Weight of failed tasks and wrong answers"`
	Wrong      float64 `json:"wrong,omitempty" doc:"The part of bad that is wrong answers"`
	Declined   float64 `json:"declined,omitempty" doc:"Weight of refused inputs, which count only for ranking"`

	LastAt   *time.Time `json:"last_at,omitempty" doc:"Time of the latest result"`
	Degraded bool       `json:"degraded,omitempty" doc:"The agent is suspended for this capability until trial tasks succeed"`
}

// AgentEvidence is the record of an agent, which may have deregistered.
type AgentEvidence struct {
	AgentID  string     `json:"agent_id"`
	Version  string     `json:"version,omitempty" doc:"The registered version; empty if the agent has deregistered"`
	Evidence []Evidence `json:"evidence" doc:"The registered version is first. A capability that ends with * pools rarely used targets"`
}
