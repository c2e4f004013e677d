package problem

import (
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node/api"
)

// Ledger rejections of task commands.
var (
	badState = declare(entry{
		code: "bad_state", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The current state of the task or node does not allow the operation.",
		varies:  "The hint gives the state, or a command that shows it.",
	})
	inProgress = declare(entry{
		code: "in_progress", status: 409, layer: 7, retry: api.RetryLater,
		meaning: "The effect is already declared, and another agent is performing it or is about to.",
		hint:    "declare it again later, when it will be completed, released or in doubt",
	})
	digestMismatch = declare(entry{
		code: "digest_mismatch", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The decision's request digest does not match the task's request.",
		hint:    "review the task again; it differs from the request that you read",
	})
	selfApproval = declare(entry{
		code: "self_approval", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "A task cannot be approved by its submitter or its agent.",
		hint:    "ask another person to approve it with their own token or, on a cluster without authentication, with --by NAME",
	})
	CreatorAmbiguous = declare(entry{
		code: "creator_ambiguous", status: 400, layer: 7, retry: api.RetryNo,
		meaning: "An MCP call does not identify its caller's task, and a budget or the erasure of sensitive data depends on that task.",
		hint:    "repeat the call with the lease of the task that you are doing (from claim_task); only if you hold no task, register your own name with claim_task and pass it as me",
	})
	alreadyApproved = declare(entry{
		code: "already_approved", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "This person has already approved the task.",
		hint:    "each approval must come from a different person",
	})
	notAnApprover = declare(entry{
		code: "not_an_approver", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "The caller is not one of the task's approvers, or is an agent where a person must approve.",
		hint:    "see the task's approval field for the approvers",
	})
	deadlinePassed = declare(entry{
		code: "deadline_passed", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The effect's deadline has passed.",
		hint:    "declare it again with a new deadline and a new key",
	})
	Irreversible = declare(entry{
		code: "irreversible", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The task, or a step in the session, has no rollback.",
		hint:    "undo the effect manually, and document that you did",
	})
	resultDiffers = declare(entry{
		code: "result_differs", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The task was already completed with a different result.",
		hint:    "the first result is kept; see it with `quorate task get`",
	})
	checkpointStale = declare(entry{
		code: "checkpoint_stale", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The task already has a newer checkpoint.",
		hint:    "read the task's checkpoint and continue from it",
	})
	tooManyDependents = declare(entry{
		code: "too_many_dependents", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The dependency already has the maximum number of dependent tasks.",
		hint:    "add an intermediate task that depends on it, and make the other tasks depend on that one",
	})
	DependencyMissing = declare(entry{
		code: "dependency_missing", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The task depends on a task that does not exist.",
		hint:    "submit the dependencies first",
	})
	complianceRefused = declare(entry{
		code: "compliance_refused", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "One of the fleet's rule packs rejected the task. This code appears in audit records; callers receive `rule_violated`.",
		hint:    "change the request or the rules",
	})
	notDue = declare(entry{
		code: "not_due", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The operation is not due yet, or no longer applies because the task or its lease has changed.",
		hint:    "check the current state of the task or agent",
	})
)

// Ledger rejections of node, agent and rule pack commands.
var (
	invalid = declare(entry{
		code: "invalid", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The request for a node, agent or rule pack has a missing or invalid field.",
		noHint:  inDetail,
	})
	notFound = declare(entry{
		code: "not_found", status: 404, layer: 5, retry: api.RetryNo,
		meaning: "The node is not in the cluster.",
		hint:    "run quorate node list to see the nodes",
	})
	exists = declare(entry{
		code: "exists", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The ID is already in use.",
		hint:    "choose a different ID, or remove the resource that uses it",
	})
	nodeIDTaken = declare(entry{
		code: "node_id_taken", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The node ID belongs to another data directory.",
		hint:    "start the node with its original data directory, or with a different node ID. If the directory is lost, start it with --rejoin and the cluster key, or run `quorate node remove ID` and `quorate node add ID --reuse-id`",
	})
	nodeRemoved = declare(entry{
		code: "node_removed", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The node was removed from the cluster and cannot rejoin.",
		hint:    "run `quorate node add` with a new node ID or with --reuse-id, and start that node with an empty data directory",
	})
	notAdmitted = declare(entry{
		code: "not_admitted", status: 403, layer: 5, retry: api.RetryNo,
		meaning: "The joining node has not been admitted, or was admitted with a different address.",
		hint:    "run quorate node add --node-id ID, then start that node with --join",
	})
	membershipChangeUnderWay = declare(entry{
		code: "membership_change_under_way", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "Another node is joining or leaving.",
		hint:    "wait until `quorate node list` shows that a join or removal has finished. A drain never ends by itself: finish it with `quorate node remove ID`, or cancel it with `quorate node promote ID`",
	})
	tooFewNodesLeft = declare(entry{
		code: "too_few_nodes_left", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The change would leave too few nodes for the cluster's replicas or for a quorum.",
		hint:    "add a node first: run quorate node add --node-id ID, then start that node with --join",
	})
	upgradeNotFinished = declare(entry{
		code: "upgrade_not_finished", status: 503, layer: 5, retry: api.RetryLater,
		meaning: "Some nodes run an earlier release that does not support the request, or the ledger format is held.",
		hint:    "upgrade every node, remove any that are permanently down, and release a held format; `quorate cluster format` shows what delays the upgrade",
	})
)

// refusals maps each ledger code to its entry.
var refusals = map[ledger.Code]*entry{
	ledger.KeyReused: idempotencyKeyReused, ledger.NotFound: notFound, ledger.StaleLease: staleLease, ledger.BadState: badState, ledger.NotJudged: notJudged,
	ledger.NotDue: notDue, ledger.Invalid: invalid, ledger.Exists: exists, ledger.NodeIDTaken: nodeIDTaken, ledger.NodeRemoved: nodeRemoved,
	ledger.NotYetSupported: notYetSupported, ledger.InProgress: inProgress, ledger.DigestMismatch: digestMismatch,
	ledger.SelfApproval: selfApproval, ledger.AlreadyApproved: alreadyApproved, ledger.NotApprover: notAnApprover, ledger.NotVerifier: notTheVerifier,
	ledger.DeadlinePassed: deadlinePassed, ledger.Irreversible: Irreversible, ledger.ResultDiffers: resultDiffers,
	ledger.CheckpointStale: checkpointStale, ledger.DependencyMissing: DependencyMissing, ledger.NotAdmitted: notAdmitted,
	ledger.MembersBusy: membershipChangeUnderWay, ledger.LastMembers: tooFewNodesLeft, ledger.ComplianceRefused: complianceRefused,
	ledger.TooManyDependents: tooManyDependents, ledger.UpgradeNotFinished: upgradeNotFinished,
	ledger.InLine: inLine, ledger.Reserved: reserved, ledger.CircularWait: circularWait, ledger.ReservationsFull: tooManyReservations,
	ledger.MailboxFull: mailboxFull, ledger.HandoffOpen: duplicate, ledger.HandoffOver: handoffOver, ledger.NotReceiver: notTheReceiver,
	ledger.StepDiffers: StepDiffers, ledger.StepTooLarge: StepTooLarge, ledger.TooManySteps: TooManySteps, ledger.TaskFinished: taskFinished,
	ledger.AlreadyAnswered: alreadyAnswered, ledger.IsQuestion: isQuestion, ledger.NotOwner: notOwner, ledger.Moved: keyMoved,
	shard.NeedsChoice: RetryNeedsChoice, shard.CustomerDiffers: CustomerDiffers,
}

// RefusedChange converts the ledger's rejection of a node, agent or rule pack command to an API
// error. It keeps the ledger's detail text.
func RefusedChange(o ledger.Outcome) *api.Error {
	x := refusals[o.Code]
	switch {
	case x == nil:
		return Internal(fmt.Errorf("the ledger rejected the command with code %d: %s", o.Code, o.Detail))
	case x == badState:
		return x.Errorf("%s", o.Detail).WithHint("run `quorate node list` to see its state")
	}
	return x.Errorf("%s", o.Detail)
}

// RefusedOr is like [RefusedChange], but returns the given error if the object does not exist.
func RefusedOr(missing *api.Error) func(ledger.Outcome) *api.Error {
	return func(o ledger.Outcome) *api.Error {
		if o.Code == ledger.NotFound {
			return missing
		}
		return RefusedChange(o)
	}
}

// Refused converts the ledger's rejection of a task command to an API error.
func Refused(o ledger.Outcome, id ledger.TaskID) *api.Error {
	e := withTask(id.String(), refusedTask(o, id))
	if o.State != 0 {
		e.State = o.State.String()
	}
	return e
}

func refusedTask(o ledger.Outcome, id ledger.TaskID) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoTask(id.String())
	case ledger.StaleLease:
		return Stale(id, o.Epoch)
	case ledger.BadState:
		return badState.Errorf("task %s is %s, which does not allow this operation", id, o.State).WithHint("%s", stateHint(o.State, id))
	case ledger.Invalid:
		return Invalid(o.Detail)
	case ledger.InProgress:
		return InProgress(id)
	case ledger.DigestMismatch:
		return digestMismatch.Errorf("the digest does not match the request of task %s", id)
	case ledger.SelfApproval:
		return selfApproval.Errorf("task %s cannot be approved by its submitter or its agent", id).
			WithHint("ask another person to run `quorate task approve %s` with their own token", id)
	case ledger.AlreadyApproved:
		return alreadyApproved.Errorf("this person has already approved task %s", id)
	case ledger.NotVerifier:
		return notTheVerifier.Errorf("only %s can resolve task %s", o.Detail, id)
	case ledger.NotApprover:
		return notAnApprover.Errorf("the caller is not an approver of task %s", id)
	case ledger.DeadlinePassed:
		return deadlinePassed.Errorf("the deadline of task %s has passed", id)
	case ledger.Irreversible:
		return Irreversible.Errorf("task %s declared no rollback", id)
	case ledger.ResultDiffers:
		return resultDiffers.Errorf("task %s was already completed with a different result", id)
	case ledger.CheckpointStale:
		return checkpointStale.Errorf("task %s already has a newer checkpoint", id)
	case ledger.HandoffOver:
		return handoffOver.Errorf("the handoff offer for task %s is no longer open", id)
	case ledger.NotReceiver:
		return notTheReceiver.Errorf("the caller is not the receiver of the handoff offer for task %s", id)
	}
	return RefusedChange(o)
}

// InProgress reports that another lease holder is performing the effect.
func InProgress(id ledger.TaskID) *api.Error {
	e := inProgress.TaskErrorf(id.String(), "task %s is being performed by another agent, or by another instance of this agent", id)
	e.After = 1000
	return e
}

// InPool reports that the effect was submitted as a regular task, for any capable agent.
func InPool(id ledger.TaskID) *api.Error {
	return inProgress.TaskErrorf(id.String(), "task %s is queued for an agent in the pool", id)
}

// AgentApproves rejects an agent's approval when the fleet requires a person's.
func AgentApproves(id ledger.TaskID, by string) *api.Error {
	return withTask(id.String(), notAnApprover.Errorf("%s is an agent, but task %s must be approved by a person", by, id)).WithHint("ask a person to run `quorate task approve %s` under their own name", id)
}
