package api

import "time"

// DefaultFleet is the fleet of a task or an agent that names none.
const DefaultFleet = "default"

// Fleet is the record of a tenant. A fleet without a record is open and has no quota.
type Fleet struct {
	FleetID          string      `json:"fleet_id,omitempty" doc:"Name of the fleet. The record named * holds auto-approval for all fleets and the default quota"`
	Description      string      `json:"description,omitempty"`
	Closed           bool        `json:"closed,omitempty" doc:"Agent tokens without a fleet cannot see the fleet, and shared agents do not receive its tasks"`
	Weight           int         `json:"weight,omitempty" doc:"Relative share of task starts on agents that serve several fleets, from 1 to 1000; default 1"`
	Pools            []string    `json:"pools,omitempty" doc:"Other fleets whose agents also receive this fleet's tasks"`
	PoolGrants       []string    `json:"pool_grants,omitempty" doc:"The children and hooks that those agents may create in this fleet, as ACTION:TARGET with * wildcards"`
	AutoApprove      []string    `json:"auto_approve,omitempty" doc:"exactly_once actions that need no human approval, as ACTION:TARGET, where either part may be *"`
	DefaultDataClass string      `json:"default_data_class,omitempty" doc:"Data classification of the tasks that name none"`
	DefaultSkill     string      `json:"default_skill,omitempty" doc:"Capability, as ACTION:TARGET, for A2A messages that name no skill"`
	PinnedPacks      []string    `json:"pinned_packs,omitempty" doc:"Rule packs, as ID@version, that always apply and that the fleet's admins cannot unbind"`
	Quota            FleetQuota  `json:"quota,omitzero"`
	Revision         uint64      `json:"revision,omitempty" doc:"Revision of the record. If a write names one, it fails unless that is still the stored revision"`
	Disabled         bool        `json:"disabled,omitempty" doc:"Read-only; its tokens are rejected, it accepts nothing new, and its tasks do not start"`
	DisabledBy       string      `json:"disabled_by,omitempty" doc:"Read-only"`
	UpdatedBy        string      `json:"updated_by,omitempty" doc:"Read-only"`
	UpdatedAt        *time.Time  `json:"updated_at,omitempty" doc:"Read-only"`
	Usage            *FleetUsage `json:"usage,omitempty" doc:"Read-only"`
}

// FleetQuota limits a fleet's submissions and storage. A zero field sets no limit.
type FleetQuota struct {
	MaxWaitingTasks  int64   `json:"max_waiting_tasks,omitempty"`
	MaxWaitingBytes  int64   `json:"max_waiting_bytes,omitempty"`
	SubmitsPerSecond float64 `json:"submits_per_second,omitempty"`
	MaxStepBytes     int64   `json:"max_step_bytes,omitempty" doc:"Step values and files of all stored tasks, finished or not"`
	MaxStoredBytes   int64   `json:"max_stored_bytes,omitempty" doc:"All data of all stored tasks, finished or not"`
}

// FleetUsage is the part of its quota that a fleet uses.
type FleetUsage struct {
	WaitingTasks int64 `json:"waiting_tasks"`
	WaitingBytes int64 `json:"waiting_bytes"`
	StepBytes    int64 `json:"step_bytes,omitempty"`
	StoredBytes  int64 `json:"stored_bytes,omitempty"`
}

// FleetList is the response to GET /v1/fleets.
type FleetList struct {
	Fleets []Fleet `json:"fleets"`
}

// FleetSettings are the cluster-wide settings for fleets.
type FleetSettings struct {
	RequireDeclared bool `json:"require_declared,omitempty" doc:"Reject tasks, agents and tokens of fleets that have no record, including the fleet named default"`
	SeparateAdmins  bool `json:"separate_admins,omitempty" doc:"For separation of duties, a token also counts as the cluster administrator who created it"`
}

// CloseFleet is a request to close a fleet.
type CloseFleet struct {
	FleetID string `json:"fleet_id,omitempty"`
	DryRun  bool   `json:"dry_run,omitempty" doc:"List the tokens and agents that would lose access, and change nothing"`
}

// FleetClosure lists the tokens and agents that have no access to a fleet once it is closed.
type FleetClosure struct {
	FleetID    string   `json:"fleet_id"`
	Closed     bool     `json:"closed" doc:"Whether the fleet is closed now"`
	Tokens     []Token  `json:"tokens" doc:"Agent tokens without a fleet"`
	Agents     []string `json:"agents" doc:"IDs of shared agents; at most 1000"`
	AgentCount int      `json:"agent_count" doc:"Number of shared agents"`
	Serving    int      `json:"serving_agents" doc:"Number of agents that still receive the fleet's tasks: its own and those of its pools"`
}
