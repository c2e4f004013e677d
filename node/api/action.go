package api

import (
	"encoding/json"
	"time"
)

// Hook describes a task that the cluster creates to verify or roll back another task.
type Hook struct {
	Action       string          `json:"action,omitempty" doc:"Required unless verify names a person"`
	Target       string          `json:"target,omitempty" doc:"Defaults to the original task's target"`
	Input        json.RawMessage `json:"input,omitempty" doc:"Passed to the agent; the hook's context describes the original task"`
	MaxRetries   *int            `json:"max_retries,omitempty" doc:"Default 10"`
	LeaseSeconds float64         `json:"lease_seconds,omitempty" doc:"Defaults to the original task's lease duration"`
	OnUnknown    *bool           `json:"on_unknown,omitempty" doc:"Rollback only: run it when the outcome is unknown; defaults to true if the task has no verify hook"`
	OnFailure    string          `json:"on_failure,omitempty" enum:"nothing,task,session" doc:"Rollback only: the scope to undo when the last attempt fails; default nothing"`
	Person       string          `json:"person,omitempty" doc:"Verify only: the person who resolves an unknown outcome if there is no action or the action is inconclusive"`
}

// Approval specifies the approvals that a task needs before it can run.
type Approval struct {
	Approvers int      `json:"approvers,omitempty" doc:"Number of distinct approvers required; default 1"`
	Allowed   []string `json:"allowed,omitempty" doc:"People allowed to approve; defaults to anyone except the submitter and the agent"`
}

// Compliance is task metadata for compliance rules and the audit log.
type Compliance struct {
	Regulations    []string `json:"regulation_refs,omitempty"`
	Classification string   `json:"data_classification,omitempty" doc:"Classification of the data that the task accesses"`

	ResultClassification string `json:"result_classification,omitempty" doc:"The class of a handler's results, in place of the classes of its tasks. Only the handler's declaration counts, not a submission"`
}

// Checkpoint is an agent's saved progress.
type Checkpoint struct {
	Version uint64          `json:"version"`
	State   json.RawMessage `json:"state"`
	AgentID string          `json:"agent_id,omitempty"`
	Epoch   uint64          `json:"epoch,omitempty"`
	SavedAt *time.Time      `json:"saved_at,omitempty"`
}

// SaveRequest saves a checkpoint for a held task, or a snapshot of the target's state before the
// effect.
type SaveRequest struct {
	AgentID string          `json:"agent_id"`
	Epoch   uint64          `json:"epoch"`
	Version uint64          `json:"version,omitempty" doc:"Must exceed the previous version; defaults to the next version"`
	State   json.RawMessage `json:"state" doc:"Any JSON, up to 256 KiB for a checkpoint or 64 KiB for a snapshot"`
}

// Consent records one person's approval.
type Consent struct {
	By string    `json:"by"`
	At time.Time `json:"at"`
}

// TaskTxn holds a task's approval, verification, rollback, checkpoint and handoff state.
type TaskTxn struct {
	SubmittedBy     string      `json:"submitted_by,omitempty" doc:"The submitter, who cannot approve the task"`
	Provenance      *Provenance `json:"provenance,omitempty"`
	RequestDigest   string      `json:"request_digest,omitempty" doc:"SHA-256 of the whole request; approvals are bound to this digest"`
	DigestSalt      string      `json:"digest_salt,omitempty" doc:"Set if the task has a sensitive data class. Its audit records then hold the SHA-256 of these bytes followed by each digest. Hexadecimal; deleted by erasure"`
	Erased          bool        `json:"erased,omitempty" doc:"True if the task's payloads were erased"`
	ApproversNeeded int         `json:"approvers_needed,omitempty"`
	ApprovedBy      []Consent   `json:"approved_by,omitempty"`
	Rule            string      `json:"rule,omitempty" doc:"The rule that determined whether approval is required"`
	RulePack        string      `json:"rule_pack,omitempty"`
	WaitsFor        []string    `json:"waits_for,omitempty"`
	WaitsForLimit   bool        `json:"waits_for_limit,omitempty" doc:"The task is submitted, and waits only for a slot of its limit"`
	Role            string      `json:"role,omitempty" doc:"Set on tasks that the ledger created: verify, rollback, saga or check"`
	AboutTaskID     string      `json:"about_task_id,omitempty" doc:"For a verify or rollback task, the original task"`
	VerifyTaskID    string      `json:"verify_task_id,omitempty"`
	CheckTaskID     string      `json:"check_task_id,omitempty" doc:"The latest task that checks this task's result"`
	RollbackTaskID  string      `json:"rollback_task_id,omitempty"`
	RollbackFailed  bool        `json:"rollback_failed,omitempty" doc:"True if the rollback failed and has not been resolved"`
	SagaTaskID      string      `json:"saga_task_id,omitempty"`
	Steps           []string    `json:"steps,omitempty" doc:"For a saga, the tasks to roll back, in order"`
	StepsDone       int         `json:"steps_done,omitempty"`
	SelfLeased      bool        `json:"self_leased,omitempty"`
	InstanceID      string      `json:"instance_id,omitempty"`
	Checkpoint      *Checkpoint `json:"checkpoint,omitempty"`
	Handoffs        []Handoff   `json:"handoffs,omitempty" doc:"Handoffs of this task, oldest first"`

	ToolCall     bool     `json:"tool_call,omitempty" doc:"The action stands for an MCP tool call through the credential proxy"`
	ToolRequests []string `json:"tool_requests,omitempty" doc:"The tool calls of its latest attempt that await approval. If that attempt fails, the task waits for a decision on one of them"`

	StepCount     int  `json:"step_count,omitempty" doc:"Number of durable steps; GET /v1/tasks/{id}/steps lists them"`
	Suspended     bool `json:"suspended,omitempty" doc:"The task is submitted because it waits for steps. not_before is then the next due time among them"`
	CreatedByStep bool `json:"created_by_step,omitempty" doc:"A step of the parent created this task, so the parent's submitter cannot approve it"`

	InBackoff       bool `json:"in_backoff,omitempty" doc:"The task waits between two attempts, or two tries of a step. A retry ends the wait"`
	ExplicitRetries bool `json:"explicit_retries,omitempty" doc:"The retry policy has the default values, but was set by the submitter, so it also applies in an outage"`

	Versions        []string        `json:"versions,omitempty" doc:"The code versions of the workers that ran its steps, oldest first; the last 16"`
	Revision        int             `json:"revision,omitempty" doc:"The revision of the code with which its run began; absent if it is 0"`
	UnreadSignals   int             `json:"unread_signals,omitempty" doc:"Number of acknowledged signals that no handler has received"`
	MismatchedSteps int             `json:"mismatched_steps,omitempty" doc:"Number of steps whose outcome a replay gave to a call with other arguments"`
	Continuations   int             `json:"continuations,omitempty" doc:"How often the task has continued with a new input and without steps"`
	ContinuedAt     *time.Time      `json:"continued_at,omitempty"`
	ForkedFrom      string          `json:"forked_from,omitempty" doc:"The task that this one is a copy of"`
	SimilarEffects  []SimilarEffect `json:"similar_effects,omitempty" doc:"For an effect that awaits approval: up to 10 earlier effects with its capability under the same topmost task, those with the same input first"`

	DeadLetter bool   `json:"dead_letter,omitempty" doc:"The task has failed or timed out, no workflow was waiting for it, and nobody has dismissed it"`
	Dismissed  bool   `json:"dismissed,omitempty" doc:"The task was taken off the list of dead letters"`
	Undos      int    `json:"undos,omitempty" doc:"Number of undo steps, and of completed children with undo steps, that a rollback has yet to start"`
	UndoCause  string `json:"undo_cause,omitempty" enum:"failed,cancelled,timed_out,completed,rolled_back" doc:"If the task's steps are being undone or were undone: the state that it would otherwise have"`

	Callers      []string `json:"callers,omitempty" doc:"If workflows share this task by its idempotency key: those that have not given it up in a rollback"`
	SkippedUndos int      `json:"skipped_undos,omitempty" doc:"Number of undos that the task's rollback has left to another workflow, which shares the work"`

	RetriedAt *time.Time `json:"retried_at,omitempty" doc:"When the task was last retried after it had finished"`

	CancelRequested bool `json:"cancel_requested,omitempty" doc:"The unknown effect was cancelled while it ran. It is not retried if it did not happen"`
	AwaitsLink      bool `json:"awaits_link,omitempty" doc:"A link has taken the task, which stays open until the link reports"`
	Unstarted       bool `json:"unstarted,omitempty" doc:"The effect has had no attempt. Its epoch comes from the verification that follows a restore"`
}

// ActionRequest declares an intent, which the declaring agent then performs itself.
type ActionRequest struct {
	TaskSpec
	AgentID     string  `json:"agent_id"`
	InstanceID  string  `json:"instance_id,omitempty" doc:"Identifies the agent process; other processes of the same agent receive in_progress instead of go"`
	WaitSeconds float64 `json:"wait_seconds,omitempty" doc:"Time to wait for approval or for another holder to finish; default 0, maximum 60"`
}

// Decisions on an intent.
const (
	DecisionGo         = "go"          // perform the action under the returned epoch
	DecisionDone       = "done"        // already performed; the result is returned
	DecisionWait       = "wait"        // waiting for approval, dependencies or, after a restore, the verifier
	DecisionInProgress = "in_progress" // another holder is performing it
	DecisionUnknown    = "unknown"     // may have happened; must be verified first
	DecisionRefused    = "refused"
)

// ActionVerdict is the response to an [ActionRequest].
type ActionVerdict struct {
	Decision       string          `json:"decision" enum:"go,done,wait,in_progress,unknown,refused"`
	TaskID         string          `json:"task_id,omitempty"`
	State          string          `json:"state,omitempty" schema:"TaskState"`
	Guarantee      string          `json:"guarantee,omitempty" schema:"Guarantee" doc:"With go: the effective guarantee level, which a rule may have raised"`
	Epoch          uint64          `json:"epoch,omitempty" doc:"Fencing token; send it with complete and fail, and with calls to the target system"`
	Replayed       bool            `json:"idempotent_replayed,omitempty"`
	LeaseSeconds   float64         `json:"lease_seconds,omitempty" doc:"Complete, fail or renew the task within this time"`
	IdempotencyKey string          `json:"idempotency_key,omitempty" doc:"Key to pass to the target system for deduplication"`
	RequestDigest  string          `json:"request_digest,omitempty"`
	Result         json.RawMessage `json:"result,omitempty" doc:"With done: the result of the original execution"`
	Error          *Error          `json:"error,omitempty"`

	AttemptTimeoutSeconds float64 `json:"attempt_timeout_seconds,omitempty" doc:"With go: the lease is revoked when the attempt has run this long"`

	LeaseExpiresAt time.Time `json:"lease_expires_at,omitzero" doc:"With go: when the lease ends unless it is renewed, by the cluster's clock"`

	Evicted bool `json:"evicted,omitempty" doc:"With done: true if retention or pruning has deleted the result"`
}

// Judgement is a request to approve or reject a task.
type Judgement struct {
	By     string `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
	Reason string `json:"reason,omitempty"`
	Digest string `json:"request_digest,omitempty" doc:"Digest of the request that was reviewed; defaults to the task's digest, which never changes"`
}

// Resolution settles a task whose outcome is unknown or whose rollback failed.
type Resolution struct {
	As       string          `json:"as" enum:"completed,not-done,rolled-back"`
	Evidence string          `json:"evidence"`
	By       string          `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
	Result   json.RawMessage `json:"result,omitempty"`
	Epoch    uint64          `json:"epoch,omitempty" doc:"The attempt that the evidence applies to; rejected if a later attempt exists. Defaults to the latest"`
}

// SessionRollback is a request to undo a session's steps in reverse order.
type SessionRollback struct {
	FleetID          string `json:"fleet_id,omitempty"`
	By               string `json:"by,omitempty"`
	Reason           string `json:"reason,omitempty"`
	SkipIrreversible bool   `json:"skip_irreversible,omitempty" doc:"Skip steps that have no rollback instead of rejecting the request"`
}
