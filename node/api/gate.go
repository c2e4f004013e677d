package api

import (
	"encoding/json"
	"time"
)

// Gate defines the checks that a task's result must pass to be accepted. All configured checks must
// pass.
type Gate struct {
	Schema     json.RawMessage `json:"schema,omitempty" doc:"JSON Schema that the result must match; external references are not allowed"`
	Expression string          `json:"expression,omitempty" doc:"CEL expression over input and result that must be true"`
	Check      *Hook           `json:"check,omitempty" doc:"A check task, run by a different agent than the one that produced the result. It returns true, false, or {\"passed\":true|false,\"reason\":…}"`
	Gates      []string        `json:"gates,omitempty" doc:"Named gates that also apply. Gates that match the task's fleet and capability are added automatically"`
}

// NamedGate is a gate stored in the cluster. It applies to every matching task whose result
// arrives while the gate exists.
type NamedGate struct {
	Name       string `json:"name"`
	FleetID    string `json:"fleet_id,omitempty" doc:"Match only tasks of this fleet, which may contain * wildcards"`
	Capability string `json:"capability,omitempty" doc:"Match only tasks with this capability, as action:target; both parts may contain * wildcards"`
	Gate
	FleetManaged bool       `json:"fleet_managed,omitempty" doc:"Let the fleet's administrators change and delete it. Always true if one of them makes the request"`
	By           string     `json:"by,omitempty"`
	PutAt        *time.Time `json:"put_at,omitempty"`
}

// GateList lists the cluster's gates and the agents that have checked results.
type GateList struct {
	Gates    []NamedGate `json:"gates"`
	Checkers []Checker   `json:"checkers,omitempty"`
}

// Checker holds the statistics of an agent that checks other agents' results.
type Checker struct {
	AgentID string  `json:"agent_id"`
	Passed  uint64  `json:"passed"`
	Refused uint64  `json:"refused"`
	Rate    float64 `json:"pass_rate" doc:"Share of checked results that the agent passed, from 0 to 1"`
}
