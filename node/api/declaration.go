package api

import (
	"encoding/json"
	"time"
)

// Declaration holds the options that a handler declares for its capability. They fill the fields of a [TaskSpec] that a
// submission leaves unset.
type Declaration struct {
	Action string `json:"action"`
	Target string `json:"target"`

	RetryPolicy           *RetryPolicy    `json:"retry_policy,omitempty"`
	LeaseSeconds          float64         `json:"lease_seconds,omitempty"`
	AttemptTimeoutSeconds float64         `json:"attempt_timeout_seconds,omitempty"`
	DeadlineSeconds       float64         `json:"deadline_seconds,omitempty" doc:"The deadline, counted from the submission or from not_before"`
	Priority              string          `json:"priority,omitempty" enum:"low,normal,high,critical"`
	Guarantee             string          `json:"guarantee,omitempty" schema:"Guarantee"`
	Verify                json.RawMessage `json:"verify,omitempty" schema:"Hook"`
	Approval              json.RawMessage `json:"approval,omitempty" schema:"Approval"`
	Compliance            json.RawMessage `json:"compliance,omitempty" schema:"Compliance"`
	Limit                 string          `json:"limit,omitempty" doc:"The name of the limit that the tasks count against"`
	LimitKeyField         string          `json:"limit_key_field,omitempty" doc:"The member of the input that holds the limit's key. Without it, the tasks share the empty key"`

	Keyed           bool    `json:"keyed,omitempty" doc:"Only a message to a key starts the handler"`
	StateTTLSeconds float64 `json:"state_ttl_seconds,omitempty" doc:"With keyed: how long a key's state outlives its last run; default until it is deleted"`
}

// DeclareHandlersRequest stores the declarations of a registered worker in its fleet. Each replaces the earlier one of its capability.
type DeclareHandlersRequest struct {
	AgentID      string        `json:"agent_id"`
	Declarations []Declaration `json:"declarations"`
}

// DeclareHandlersResult is the response to a [DeclareHandlersRequest].
type DeclareHandlersResult struct {
	Warnings []string `json:"warnings,omitempty" doc:"The options that do not take effect, each with its cause"`
}

// StoredDeclaration is the declaration of a capability in a fleet.
type StoredDeclaration struct {
	FleetID string `json:"fleet_id"`
	Declaration
	Warnings  []string  `json:"warnings,omitempty" doc:"The options that do not take effect, each with its cause"`
	UpdatedBy string    `json:"updated_by" doc:"The agent that last changed the declaration"`
	UpdatedAt time.Time `json:"updated_at"`
}

// DeclarationList holds declarations, sorted by fleet and capability.
type DeclarationList struct {
	Declarations []StoredDeclaration `json:"declarations"`
}
