package shard

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
)

// Outcome is the result of applying a command.
type Outcome struct {
	Code     Code
	ID       TaskID // the affected task; for a replayed Submit, the existing task
	State    State  // the task's state after the command
	Epoch    uint64 // the task's epoch after the command
	Replayed bool   // the command was a duplicate and changed nothing
	Detail   string // human-readable explanation; only the caller gets it, so a rejection may be reworded
}

const outcomeVersion = 1

// Append writes the outcome's encoding: version u8, code u8, state u8,
// replayed u8, ID 16 bytes, epoch, detail.
func (o Outcome) Append(dst []byte) []byte {
	dst = append(dst, outcomeVersion, uint8(o.Code), uint8(o.State))
	dst = append(wire.AppendBool(dst, o.Replayed), o.ID[:]...)
	return wire.AppendString(wire.AppendUint(dst, o.Epoch), o.Detail)
}

// DecodeOutcome decodes the output of [Outcome.Append].
func DecodeOutcome(b []byte) (Outcome, error) {
	var o Outcome
	r := wire.NewReader(b)
	if v := r.U8(); r.Err == nil && v != outcomeVersion {
		r.Fail(fmt.Sprintf("outcome version %d is not known", v))
	}
	o.Code, o.State, o.Replayed = Code(r.U8()), State(r.U8()), r.Bool()
	r.Fixed(o.ID[:])
	o.Epoch, o.Detail = r.Uint(), r.Str()
	if err := r.End(); err != nil {
		return Outcome{}, fmt.Errorf("ledger: outcome: %w", err)
	}
	return o, nil
}

// Code is a command's result: OK or the reason for its rejection. The values are part of the
// encoding and must not change.
type Code uint8

// The codes.
const (
	OK                 Code = iota
	KeyReused               // the idempotency key belongs to another request
	NotFound                // no such task or agent
	StaleLease              // the lease with this epoch has ended
	BadState                // not allowed in the current state
	NotDue                  // no effect: the command is early or out of date
	Invalid                 // invalid in any state; see Detail
	Exists                  // the ID or the cluster already exists
	NodeIDTaken             // the node ID belongs to another raft ID
	NodeRemoved             // the raft ID was permanently removed
	NotYetSupported         // this command does not support the feature
	InProgress              // another holder is running the task
	DigestMismatch          // the digest does not match the task's request
	SelfApproval            // the submitter or the agent cannot also be an approver
	AlreadyApproved         // this person has already approved
	NotApprover             // the caller is not an allowed approver
	DeadlinePassed          // the task's deadline has passed
	Irreversible            // the task declares no rollback
	ResultDiffers           // already completed with a different result
	CheckpointStale         // a newer task checkpoint exists
	DependencyMissing       // a task named in after does not exist
	NotAdmitted             // the node was not admitted to the cluster
	MembersBusy             // another node is leaving, or too many joins are pending
	LastMembers             // too few nodes would remain
	ComplianceRefused       // the request violates a rule pack bound to the fleet
	TooManyDependents       // the dependency has the maximum number of dependents
	UpgradeNotFinished      // the shard's format is older than this command
	HandoffOpen             // the task already has an open offer; Detail has its ID
	HandoffOver             // the offer is no longer open
	NotReceiver             // the offer is addressed to someone else
	InLine                  // the reservation is queued
	Reserved                // another owner holds the resource, and Reserve.Now is set
	CircularWait            // waiting would deadlock
	ReservationsFull        // the shard has the maximum number of reservations
	MailboxFull             // a mailbox, document or outlet limit was reached
	NotJudged               // the result must pass the task's gate; see Judged
	NotVerifier             // the task names another person as its verifier; Detail has the name
	StepDiffers             // the task has a different step of that name
	StepTooLarge            // a value or file exceeds a size limit
	TooManySteps            // the task has the maximum number of steps or unread signals
	TaskFinished            // a finished task receives no signal or answer
	AlreadyAnswered         // the question was answered or has timed out
	IsQuestion              // the signal's name is a question, which needs an AnswerStep
	NotOwner                // the object belongs to a higher Level

	Moved // the shard lacks the idempotency key, and another one owns it; see Fence

	NeedsChoice // a keyed run might repeat an effect; BadState before format 7

	CustomerDiffers // the key belongs to a task or keyed workflow of another customer; since format 9
	codeEnd
)

var codeNames = []string{"ok", "idempotency_key_reused", "not_found", "stale_lease", "bad_state", "not_due", "invalid", "exists",
	"node_id_taken", "node_removed", "not_yet_supported", "in_progress", "digest_mismatch", "self_approval", "already_approved", "not_an_approver",
	"deadline_passed", "irreversible", "result_differs", "checkpoint_stale", "dependency_missing",
	"not_admitted", "membership_change_under_way", "too_few_nodes_left", "compliance_refused",
	"too_many_dependents", "upgrade_not_finished",
	"duplicate", "handoff_over", "not_the_receiver",
	"in_line", "reserved", "circular_wait", "too_many_reservations", "mailbox_full", "not_judged",
	"not_the_verifier",
	"step_differs", "step_too_large", "too_many_steps", "task_finished", "already_answered", "is_question", "not_owner", "key_moved",
	"retry_needs_choice", "customer_differs"}

// String returns the stable name used in errors and records.
func (c Code) String() string { return enum.Name(codeNames, uint8(c)) }
