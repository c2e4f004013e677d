package api

import (
	"encoding/json"
	"time"
)

// CopyKeyPrefix starts the idempotency key of a task that holds a copy of its parent's data, and is erased with it.
// Since ledger format 5, only a copy in another fleet needs it.
const CopyKeyPrefix = "copy-of-parent:"

// TaskSpec is a task as submitted. Action and Target are required. The other fields document their
// defaults.
type TaskSpec struct {
	FleetID        string          `json:"fleet_id,omitempty" doc:"Tenant the task belongs to; default \"default\""`
	Action         string          `json:"action" doc:"Operation to perform; the first part of the capability action:target"`
	Target         string          `json:"target" doc:"Object of the operation; the second part of the capability"`
	Description    string          `json:"description,omitempty"`
	Input          json.RawMessage `json:"input,omitempty" doc:"Any JSON, passed to the agent unchanged"`
	Context        json.RawMessage `json:"context,omitempty" doc:"Any JSON, passed to the agent unchanged"`
	Priority       string          `json:"priority,omitempty" enum:"low,normal,high,critical" doc:"Default normal"`
	Guarantee      string          `json:"guarantee,omitempty" schema:"Guarantee" doc:"best_effort, at_least_once (default) or exactly_once; atp-1, atp-2 and atp-3 are aliases"`
	IdempotencyKey string          `json:"idempotency_key,omitempty" doc:"Resubmitting the same request with the same key returns the existing task. Requests are compared by meaning: JSON member order is ignored, and a delay or deadline matches if it is equally far from the time of submission"`
	Deadline       *time.Time      `json:"deadline,omitempty" doc:"A task that has not finished by this time becomes timed_out"`
	NotBefore      *time.Time      `json:"not_before,omitempty" doc:"Earliest time at which the task becomes ready"`
	After          []string        `json:"after,omitempty" doc:"Task IDs that must be completed first"`
	LeaseSeconds   float64         `json:"lease_seconds,omitempty" doc:"How long a lease lasts without renewal; default 60"`
	RetryPolicy    *RetryPolicy    `json:"retry_policy,omitempty"`
	Reversible     bool            `json:"reversible,omitempty"`
	Rollback       json.RawMessage `json:"rollback,omitempty" schema:"Hook" doc:"The task that undoes the effect"`
	Verify         json.RawMessage `json:"verify,omitempty" schema:"Hook" doc:"The task that checks whether the effect happened; it returns true, false, or {\"happened\":true|false|\"partial\",\"result\":…}"`
	Approval       json.RawMessage `json:"approval,omitempty" schema:"Approval" doc:"The approvals required before the task runs"`
	Compliance     json.RawMessage `json:"compliance,omitempty" schema:"Compliance" doc:"Regulations and data classification, for rules and the audit log"`
	Gate           json.RawMessage `json:"gate,omitempty" schema:"Gate" doc:"The checks that the result must pass"`
	SessionID      string          `json:"session_id,omitempty"`
	Traceparent    string          `json:"traceparent,omitempty" doc:"W3C Trace Context of the task; defaults to the request's traceparent header"`
	Tracestate     string          `json:"tracestate,omitempty" doc:"Vendor data that accompanies traceparent; invalid entries are dropped"`
	ParentTaskID   string          `json:"parent_task_id,omitempty" doc:"The parent task. Unless a step created this task, finishing or cancelling the parent does not affect it; use cancel_tree to cancel a task with its descendants"`
	CreatorTaskID  string          `json:"creator_task_id,omitempty" doc:"Write-only: the task whose handler submits this one. It passes on its provenance like a parent, but is not part of the request"`
	Snapshot       json.RawMessage `json:"snapshot,omitempty" doc:"The target's state before the effect, up to 64 KiB; passed to the rollback"`

	AttemptTimeoutSeconds float64 `json:"attempt_timeout_seconds,omitempty" doc:"Time limit of one attempt, regardless of lease renewals; default none"`
	OnDependencyFailure   string  `json:"on_dependency_failure,omitempty" enum:"fail,skip" doc:"Outcome of this task if a task listed in after fails; default fail"`

	Affinity            string  `json:"affinity,omitempty" doc:"A key of up to 256 bytes, such as a conversation or repository. The task prefers the agent that last served this key in its fleet. The key agent:ID always prefers the agent ID"`
	AffinityWaitSeconds float64 `json:"affinity_wait_seconds,omitempty" doc:"How long the task waits for its preferred agent before any idle agent may take it; default 0, at most 3600. Requires affinity or parent_task_id"`

	Limit *TaskLimit `json:"limit,omitempty" doc:"The concurrency or rate limit that the task counts against; not allowed for a declared action"`

	Customer string `json:"customer,omitempty" doc:"The customer under which the task is listed and charged: an opaque ID of 1 to 128 bytes, scoped to the fleet. Default: that of its creator or parent, from which it must not differ. Naming a new one needs the role submitter. Ledger format 9"`
}

// MaxCustomerBytes limits the name of a customer.
const MaxCustomerBytes = 128

// CustomerFormat is the ledger format since which a task can have a customer.
const CustomerFormat = 9

// AgentAffinity is the prefix of an affinity key that names the preferred agent.
const AgentAffinity = "agent:"

// RetryPolicy controls the number and timing of retries after a failed attempt.
type RetryPolicy struct {
	MaxRetries          *int    `json:"max_retries,omitempty" doc:"Attempts beyond the first; default 3, or 35 in an outage if the policy has no field set"`
	Backoff             string  `json:"backoff,omitempty" enum:"exponential,linear,fixed" doc:"Default exponential"`
	InitialDelaySeconds float64 `json:"initial_delay_seconds,omitempty" doc:"Default 1"`
	MaxDelaySeconds     float64 `json:"max_delay_seconds,omitempty" doc:"Default 60"`
}

// Task is a task and its current state.
type Task struct {
	TaskID string `json:"task_id"`
	TaskSpec
	Evicted      bool            `json:"evicted,omitempty" doc:"Retention or pruning has deleted the input, result and other payloads"`
	Pruned       bool            `json:"pruned,omitempty" doc:"Payloads were deleted early for lack of disk space: all of them if evicted is set, otherwise a large input, context and step values"`
	SessionGap   bool            `json:"session_gap,omitempty" doc:"Retention or pruning has deleted other tasks of the session. At least one remaining task of such a session has it"`
	State        string          `json:"state" schema:"TaskState"`
	L5           string          `json:"l5_state,omitempty" doc:"The state's name in the Coordination Protocol"`
	L7           string          `json:"l7_state,omitempty" doc:"The state's name in the Transaction Protocol"`
	Epoch        uint64          `json:"epoch" doc:"The newest lease's fencing token; strictly increasing"`
	Attempts     int             `json:"attempts"`
	AgentID      string          `json:"agent_id,omitempty" doc:"Current or most recent holder"`
	Result       json.RawMessage `json:"result,omitempty"`
	LastError    string          `json:"error,omitempty" doc:"Why the last attempt failed"`
	CauseCode    string          `json:"cause_code,omitempty" doc:"Why the task ended or its last attempt failed, such as rejected or lease_expired. Programs should read this, not error. Absent for errors from before ledger format 7"`
	Verdict      *TaskVerdict    `json:"verdict,omitempty" doc:"The judgment of the result, with correct and eval_set"`
	Progress     json.RawMessage `json:"progress,omitempty" doc:"The holder's last progress report; kept only in memory"`
	StolenFrom   string          `json:"stolen_from,omitempty" doc:"Agent that the current holder stole the task from; kept only in memory"`
	LeaseExpires *time.Time      `json:"lease_expires_at,omitempty"`
	AssignedAt   *time.Time      `json:"assigned_at,omitempty" doc:"Time when the current holder received the task; kept only in memory"`
	StartedAt    *time.Time      `json:"started_at,omitempty" doc:"Time when the current holder started the task; kept only in memory"`
	ReadyAt      *time.Time      `json:"ready_at,omitempty"`
	CreatedAt    time.Time       `json:"created_at"`
	UpdatedAt    time.Time       `json:"updated_at"`
	CompletedAt  *time.Time      `json:"completed_at,omitempty"`

	AttemptTraceparent string `json:"attempt_traceparent,omitempty" doc:"W3C Trace Context of the current attempt, if the cluster exports spans"`

	RunKey  string          `json:"run_key,omitempty" doc:"The key of a keyed run"`
	Message json.RawMessage `json:"message,omitempty" doc:"For a keyed run that awaits approval: the value of its message. Absent in a listing"`

	OutputPatch string `json:"output_patch,omitempty" doc:"Opaque data from which quorate task output restores a command's exact output. Absent in a listing"`

	TaskTxn
}

// SubmitVerdict is the result of submitting one task: its ID and state, or an error.
type SubmitVerdict struct {
	TaskID   string `json:"task_id,omitempty"`
	State    string `json:"state,omitempty" schema:"TaskState"`
	Replayed bool   `json:"idempotent_replayed,omitempty"`
	Paused   string `json:"paused,omitempty" doc:"Describes a pause of the cluster, or of the task's fleet or capability"`
	Error    *Error `json:"error,omitempty"`
}

// Page sizes of every list.
const (
	DefaultPage = 100
	MaxPage     = 1000
)

// MaxBatch is the maximum number of tasks or settlements in one request.
const MaxBatch = 1024

// LeaseRequest requests tasks for one agent.
type LeaseRequest struct {
	AgentID     string  `json:"agent_id"`
	Max         int     `json:"max,omitempty" doc:"1 to 1024; default 1"`
	WaitSeconds float64 `json:"wait_seconds,omitempty" doc:"How long to wait for work; default 0, at most 60"`
}

// Lease is a task assigned to an agent, with its fencing token.
type Lease struct {
	TaskID         string          `json:"task_id"`
	Epoch          uint64          `json:"epoch"`
	FleetID        string          `json:"fleet_id,omitempty"`
	Action         string          `json:"action"`
	Target         string          `json:"target"`
	Description    string          `json:"description,omitempty"`
	Input          json.RawMessage `json:"input,omitempty"`
	Context        json.RawMessage `json:"context,omitempty"`
	Priority       string          `json:"priority,omitempty" enum:"low,normal,high,critical"`
	Guarantee      string          `json:"guarantee,omitempty" schema:"Guarantee"`
	Attempt        int             `json:"attempt" doc:"Starts at 1"`
	LeaseSeconds   float64         `json:"lease_seconds"`
	IdempotencyKey string          `json:"idempotency_key,omitempty"`
	Deadline       *time.Time      `json:"deadline,omitempty"`
	SessionID      string          `json:"session_id,omitempty"`
	ParentTaskID   string          `json:"parent_task_id,omitempty"`
	Traceparent    string          `json:"traceparent,omitempty" doc:"W3C Trace Context of the attempt if the cluster exports spans, otherwise as submitted"`
	Tracestate     string          `json:"tracestate,omitempty" doc:"Vendor data that accompanies traceparent"`
	Checkpoint     *Checkpoint     `json:"checkpoint,omitempty" doc:"Progress saved by a previous holder"`
	Handoff        *Told           `json:"handoff,omitempty" doc:"Handoff context from a previous holder"`
	Pitfalls       []Pitfall       `json:"pitfalls,omitempty" doc:"Up to three problems that other agents reported for similar tasks"`

	AttemptTimeoutSeconds float64 `json:"attempt_timeout_seconds,omitempty" doc:"The lease is revoked when the attempt has run this long"`
	Affinity              string  `json:"affinity,omitempty" doc:"The task's affinity key, which identifies the state that the agent should load or reuse"`
	Customer              string  `json:"customer,omitempty" doc:"The task's customer, which the tasks and proxied calls that it causes inherit"`

	// On a work stream, the node renews the lease, so the task usually lasts beyond ExpiresAt.
	ExpiresAt time.Time `json:"lease_expires_at,omitzero" doc:"When the lease ends unless it is renewed, by the cluster's clock"`

	KeptSteps    *StepPage `json:"kept_steps,omitempty" doc:"The first page of the task's steps; absent if it has none"`
	StepProtocol int       `json:"step_protocol,omitempty" doc:"The version of the step protocol; absent before version 2"`
	LedgerFormat int       `json:"ledger_format,omitempty" doc:"The cluster's ledger format; absent before format 6"`
}

// Leases is the response to a [LeaseRequest]. It is empty if the wait timed out.
type Leases struct {
	Tasks []Lease `json:"tasks"`
}

// Claim identifies the lease that the caller holds on a task.
type Claim struct {
	AgentID  string          `json:"agent_id"`
	Epoch    uint64          `json:"epoch"`
	Progress json.RawMessage `json:"progress,omitempty" doc:"Progress reports only: any JSON up to 4 KiB"`
	// LeaseSeconds is for agents that cannot renew for a long time, such as during a build.
	LeaseSeconds float64 `json:"lease_seconds,omitempty" doc:"Extend the lease by this long from now, if that exceeds the task's lease duration; at most one hour"`
}

// Verdicts of a [Settlement]. A worker reports what it observed; the cluster decides about a retry.
const (
	VerdictComplete = "complete" // the handler returned a result
	VerdictFail     = "fail"     // the handler reported a failure
	VerdictUnknown  = "unknown"  // uncaught exception, timeout, abort or unanswered request
	VerdictRelease  = "release"  // the worker gives the task back without using an attempt
)

// Settlement reports the outcome of an attempt at a held task.
type Settlement struct {
	TaskID  string          `json:"task_id"`
	AgentID string          `json:"agent_id,omitempty" doc:"In a batch, defaults to the batch's agent"`
	Epoch   uint64          `json:"epoch"`
	Verdict string          `json:"verdict" enum:"complete,fail,unknown,release" doc:"Use unknown if the agent cannot tell whether the effect happened, and release to return the task without using an attempt"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   string          `json:"error,omitempty" doc:"With fail: the reason"`
	NoRetry bool            `json:"no_retry,omitempty" doc:"With fail: do not retry, regardless of the retry policy"`

	NotDone           bool    `json:"not_done,omitempty" doc:"With fail or release: the effect certainly did not happen, so an exactly_once task needs no verification"`
	RetryAfterSeconds float64 `json:"retry_after_seconds,omitempty" doc:"Minimum delay before the next attempt; at most one year. With unknown, the effect may still happen during this time, so an earlier 'did not happen' verification is ignored"`
	Unreadable        bool    `json:"unreadable,omitempty" doc:"With fail: this worker's code cannot read the task's input or steps. Other capable workers try first, and no attempt is used. Step protocol 2"`

	Outage bool `json:"outage,omitempty" doc:"With fail or unknown: a service that the task calls is unavailable. A task without a retry policy is then retried for 30 minutes, an exactly_once task only if its effect did not happen. Ledger format 6"`

	Limited bool `json:"limited,omitempty" doc:"With release: the delay is that of a limit that has refused a proxied call. A node that does not know that limit shortens the delay to 30 s. Ledger format 9"`

	OutputPatch string `json:"output_patch,omitempty" doc:"Set by quorate agent run: the difference between the result and the command's output. Not stored with release, below ledger format 8, or above 4 KiB plus half the size of the result"`
}

// MaxOutputPatchBytes returns the limit of [Settlement].OutputPatch for a result of the given size. A patch counts towards
// no quota, so its limit follows the result, which does.
func MaxOutputPatchBytes(resultBytes int) int { return 4<<10 + resultBytes/2 }

// SettleVerdict is the result of one [Settlement].
type SettleVerdict struct {
	TaskID   string `json:"task_id"`
	State    string `json:"state,omitempty" schema:"TaskState"`
	Replayed bool   `json:"idempotent_replayed,omitempty"`
	Reason   string `json:"reason,omitempty" doc:"Reason that the result failed the task's gate; state gives the task's new state"`
	Error    *Error `json:"error,omitempty"`

	Next *NextLeases `json:"next,omitempty" doc:"Present if a request to complete, fail or release a task had the field next"`
}

// NextRequest asks for an agent's next tasks in the request that settles its current one.
type NextRequest struct {
	Max         int     `json:"max,omitempty" doc:"1 to 1024; default 1"`
	WaitSeconds float64 `json:"wait_seconds,omitempty" doc:"How long to wait for work; default 0, at most 60"`
}

// NextLeases is the response to a [NextRequest].
type NextLeases struct {
	Tasks []Lease `json:"tasks"`
	Error *Error  `json:"error,omitempty" doc:"Why the lease request failed; the settlement succeeded nevertheless"`
}

// Held identifies a lease that a reconnecting agent reports as still held.
type Held struct {
	TaskID string `json:"task_id"`
	Epoch  uint64 `json:"epoch"`
}

// SessionEvent is one line of an agent's session stream.
type SessionEvent struct {
	Type   string `json:"type" enum:"hello,revoked,recall,ping,end" doc:"recall, sent only on streams, asks the agent to return the task if it has not started it"`
	TaskID string `json:"task_id,omitempty"`
	Epoch  uint64 `json:"epoch,omitempty"`
	Reason string `json:"reason,omitempty" doc:"cancelled, timed_out, stale_lease, …"`
	Error  *Error `json:"error,omitempty" doc:"With end: the reason that the node closed the session"`
}

// EventRecall is the type of an event that asks an agent to return an unstarted task.
const EventRecall = "recall"

// Why explains a task's current state.
type Why struct {
	TaskID  string   `json:"task_id"`
	State   string   `json:"state" schema:"TaskState"`
	Summary string   `json:"summary"`
	Details []string `json:"details,omitempty"`
	// Controls are evaluated when the request is made, so for a finished task they describe a retry.
	Controls []Control `json:"controls,omitempty" doc:"Each policy control and its verdict under the current rules"`
}

// Renewal is the response to a start, renew or progress request.
type Renewal struct {
	TaskID    string    `json:"task_id"`
	Epoch     uint64    `json:"epoch"`
	State     string    `json:"state" schema:"TaskState"`
	ExpiresAt time.Time `json:"lease_expires_at"`

	// InterruptedCallAge tells an SDK that a step's error is no outage, although it looks like one.
	InterruptedCallAge *float64 `json:"interrupted_call_age_seconds,omitempty" doc:"Time since a proxied call of the task failed although it was charged or may have run a tool. Absent if a later call has met an outage"`
}

// ExactlyOnce reports whether level is exactly_once or its alias.
func ExactlyOnce(level string) bool { return level == "exactly_once" || level == "atp-3" }
