package problem

import (
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Refusals by the ledger of what it is told of tasks.
var (
	badState = declare(entry{
		code: "bad_state", status: 409, layer: 5, retry: api.RetryNo,
		means:  "The state of the task, or of the node, does not allow it now.",
		varies: "The hint says how it stands, or which command tells.",
	})
	inProgress = declare(entry{
		code: "in_progress", status: 409, layer: 7, retry: api.RetryLater,
		means: "The effect is declared, and somebody else is about to perform it, or does.",
		hint:  "declare it again later: it is done, or free, or in doubt by then",
	})
	digestMismatch = declare(entry{
		code: "digest_mismatch", status: 409, layer: 7, retry: api.RetryNo,
		means: "The decision is about another request than the one that the task has.",
		hint:  "look at the task again: what was read is not what would run",
	})
	selfApproval = declare(entry{
		code: "self_approval", status: 403, layer: 7, retry: api.RetryNo,
		means: "Who asks for a task, or performs it, consents to it.",
		hint:  "another person does: `quorate task approve ID --by NAME`, or with QUORATE_ACTOR set to their name",
	})
	alreadyApproved = declare(entry{
		code: "already_approved", status: 409, layer: 7, retry: api.RetryNo,
		means: "The same person approves a task twice.",
		hint:  "each approval needs another person",
	})
	notAnApprover = declare(entry{
		code: "not_an_approver", status: 403, layer: 7, retry: api.RetryNo,
		means: "The task names who may approve it, and this person is not among them. Or an agent approves what only a person may.",
		hint:  "the task's approval field lists them",
	})
	deadlinePassed = declare(entry{
		code: "deadline_passed", status: 409, layer: 7, retry: api.RetryNo,
		means: "The effect's deadline has passed.",
		hint:  "declare it anew, with another deadline and key",
	})
	irreversible = declare(entry{
		code: "irreversible", status: 409, layer: 7, retry: api.RetryNo,
		means: "The task, or a step of the session, declared no rollback.",
		hint:  "undo it by hand, and say so where it belongs",
	})
	resultDiffers = declare(entry{
		code: "result_differs", status: 409, layer: 7, retry: api.RetryNo,
		means: "The task was completed before, with another result.",
		hint:  "the first result stands; `quorate task get` shows it",
	})
	checkpointStale = declare(entry{
		code: "checkpoint_stale", status: 409, layer: 7, retry: api.RetryNo,
		means: "The task has a newer checkpoint than the one that is sent.",
		hint:  "read it from the task, and go on from there",
	})
	tooManyDependents = declare(entry{
		code: "too_many_dependents", status: 422, layer: 5, retry: api.RetryNo,
		means: "As many tasks as may be wait for that one.",
		hint:  "let them wait for one task that waits for it",
	})
	dependencyMissing = declare(entry{
		code: "dependency_missing", status: 422, layer: 5, retry: api.RetryNo,
		means: "The task is to wait for one that does not exist.",
		hint:  "tasks can wait only for tasks that exist; submit those first",
	})
	complianceRefused = declare(entry{
		code: "compliance_refused", status: 403, layer: 7, retry: api.RetryNo,
		means: "A rule pack of the fleet refused the task. The audit log has this code in its records; callers get `rule_violated`.",
		hint:  "change the request, or the rules",
	})
	notDue = declare(entry{
		code: "not_due", status: 409, layer: 5, retry: api.RetryNo,
		means: "What was to be done is not due, or has been done: the task, its lease or the clock has moved.",
		hint:  "look at the task or the agent again",
	})
)

// Refusals by the ledger of what it is told of nodes, agents and rule packs.
var (
	invalid = declare(entry{
		code: "invalid", status: 422, layer: 5, retry: api.RetryNo,
		means:  "What is said of a node, an agent or a rule pack lacks something, or says something impossible.",
		noHint: inDetail,
	})
	notFound = declare(entry{
		code: "not_found", status: 404, layer: 5, retry: api.RetryNo,
		means: "The cluster has no such node.",
		hint:  "quorate node list",
	})
	exists = declare(entry{
		code: "exists", status: 409, layer: 5, retry: api.RetryNo,
		means: "The ID is in use already.",
		hint:  "take another one, or remove what has it",
	})
	nodeIDTaken = declare(entry{
		code: "node_id_taken", status: 409, layer: 5, retry: api.RetryNo,
		means: "The node ID belongs to another data directory.",
		hint:  "start the node with the directory that it had, or with another node ID",
	})
	nodeRemoved = declare(entry{
		code: "node_removed", status: 409, layer: 5, retry: api.RetryNo,
		means: "The node was removed from the cluster, and never returns.",
		hint:  "`quorate node add` another node ID, and start that with an empty directory",
	})
	notAdmitted = declare(entry{
		code: "not_admitted", status: 403, layer: 5, retry: api.RetryNo,
		means: "The node asks to join, and nobody admitted it, or only at another address.",
		hint:  "quorate node add --node-id ID, then start that node with --join",
	})
	changeUnderWay = declare(entry{
		code: "membership_change_under_way", status: 409, layer: 5, retry: api.RetryNo,
		means: "Another node is coming or leaving.",
		hint:  "`quorate node list` shows it; wait until it is through, or take it back: quorate node promote ID",
	})
	tooFewNodesLeft = declare(entry{
		code: "too_few_nodes_left", status: 409, layer: 5, retry: api.RetryNo,
		means: "Without that node the cluster could not keep its replicas, or a majority.",
		hint:  "quorate node add --node-id ID, then start that node with --join",
	})
	upgradeNotFinished = declare(entry{
		code: "upgrade_not_finished", status: 503, layer: 5, retry: api.RetryLater,
		means: "Some nodes of the cluster run an earlier release, which does not know the request.",
		hint:  "start each node with this release, and remove those that are gone for good: `quorate node list` shows them, `quorate status` their versions",
	})
)

// refusals has the entry of each code of the ledger.
var refusals = map[ledger.Code]*entry{
	ledger.KeyReused: idempotencyKeyReused, ledger.NotFound: notFound, ledger.StaleLease: staleLease, ledger.BadState: badState, ledger.NotJudged: notJudged,
	ledger.NotDue: notDue, ledger.Invalid: invalid, ledger.Exists: exists, ledger.NodeIDTaken: nodeIDTaken, ledger.NodeRemoved: nodeRemoved,
	ledger.NotYetSupported: notYetSupported, ledger.InProgress: inProgress, ledger.DigestMismatch: digestMismatch,
	ledger.SelfApproval: selfApproval, ledger.AlreadyApproved: alreadyApproved, ledger.NotApprover: notAnApprover, ledger.NotVerifier: notTheVerifier,
	ledger.DeadlinePassed: deadlinePassed, ledger.Irreversible: irreversible, ledger.ResultDiffers: resultDiffers,
	ledger.CheckpointStale: checkpointStale, ledger.DependencyMissing: dependencyMissing, ledger.NotAdmitted: notAdmitted,
	ledger.MembersBusy: changeUnderWay, ledger.LastMembers: tooFewNodesLeft, ledger.ComplianceRefused: complianceRefused,
	ledger.TooManyDependents: tooManyDependents, ledger.UpgradeNotFinished: upgradeNotFinished,
	ledger.InLine: inLine, ledger.Reserved: reserved, ledger.CircularWait: circularWait, ledger.ReservationsFull: tooManyReservations,
	ledger.MailboxFull: mailboxFull, ledger.HandoffOpen: duplicate, ledger.HandoffOver: handoffOver, ledger.NotReceiver: notTheReceiver,
}

// RefusedChange says, in the ledger's own words, what it refuses about nodes,
// agents or rule packs.
func RefusedChange(o ledger.Outcome) *api.Error {
	x := refusals[o.Code]
	switch {
	case x == nil:
		return Internal(fmt.Errorf("the ledger refuses it with code %d: %s", o.Code, o.Detail))
	case x == badState:
		return x.says("%s", o.Detail).WithHint("`quorate node list` shows how it stands")
	}
	return x.says("%s", o.Detail)
}

// Refused says what the ledger refuses about a task.
func Refused(o ledger.Outcome, id ledger.TaskID) *api.Error {
	e := of(id.String(), refusedTask(o, id))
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
		return badState.says("task %s is %s: that is not possible now", id, o.State).WithHint("%s", stateHint(o.State, id))
	case ledger.Invalid:
		return Invalid(o.Detail)
	case ledger.InProgress:
		return InProgress(id)
	case ledger.DigestMismatch:
		return digestMismatch.says("the digest is not that of task %s's request", id)
	case ledger.SelfApproval:
		return selfApproval.says("who asked for task %s, or performs it, can't consent to it", id).
			WithHint("another person does: `quorate task approve %s --by NAME`, or with QUORATE_ACTOR set to their name", id)
	case ledger.AlreadyApproved:
		return alreadyApproved.says("this person has approved task %s already", id)
	case ledger.NotVerifier:
		return notTheVerifier.says("only %s can resolve task %s", o.Detail, id)
	case ledger.NotApprover:
		return notAnApprover.says("not one of those who may approve task %s", id)
	case ledger.DeadlinePassed:
		return deadlinePassed.says("the deadline of task %s has passed", id)
	case ledger.Irreversible:
		return irreversible.says("task %s declared no rollback", id)
	case ledger.ResultDiffers:
		return resultDiffers.says("task %s was confirmed before, with another result", id)
	case ledger.CheckpointStale:
		return checkpointStale.says("a newer checkpoint of task %s is there", id)
	case ledger.HandoffOver:
		return handoffOver.says("the offer of task %s is not open any more", id)
	case ledger.NotReceiver:
		return notTheReceiver.says("the offer of task %s is another's to answer", id)
	}
	return RefusedChange(o)
}

// InProgress is an effect that another holder performs.
func InProgress(id ledger.TaskID) *api.Error {
	e := of(id.String(), inProgress.says("task %s is performed by another agent, or another instance of this one", id))
	e.After = 1000
	return e
}

// InPool is an effect that was submitted as a task for whoever can do it.
func InPool(id ledger.TaskID) *api.Error {
	return of(id.String(), inProgress.says("task %s waits for an agent of the pool", id))
}

// AgentApproves is an agent that consents to what its fleet has a person decide.
func AgentApproves(id ledger.TaskID, by string) *api.Error {
	return of(id.String(), notAnApprover.says("%s is an agent: a person approves task %s", by, id)).WithHint("`quorate task approve %s --by NAME`", id)
}

// DependencyMissing is a task that is to wait for one that is not there.
func DependencyMissing(on ledger.TaskID) *api.Error {
	return dependencyMissing.says("after: there is no task %s", on)
}
