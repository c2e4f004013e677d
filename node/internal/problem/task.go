package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

var (
	TaskNotFound = declare(entry{
		code: "task_not_found", status: 404, layer: 5, retry: api.RetryNo,
		meaning: "The task does not exist.",
		hint:    "it may belong to another cluster, have been evicted after its retention period, or have been pruned earlier, which quorate doctor reports; find its records with quorate ledger log --task",
	})
	badTaskID = declare(entry{
		code: "bad_task_id", status: 400, layer: 5, retry: api.RetryNo,
		meaning: "The task ID is malformed, or no task has the idempotency key that was used in its place.",
		hint:    "use the ID returned by submit: the letter t followed by 26 characters; from an SDK's handle, this error means that no task has this ID or idempotency key",
	})
	invalidTask = declare(entry{
		code: "invalid_task", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The task, or a request about it, has a missing or invalid field.",
		noHint:  inDetail,
	})
	// The detail must not quote the name.
	SecretInName = declare(entry{
		code: "secret_in_name", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "A name appears to contain a secret. Names are stored in the audit log.",
		hint:    "pass the secret in input, which the audit log stores only as a digest, or configure it on the agent",
	})
	staleLease = declare(entry{
		code: "stale_lease", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The agent's lease has ended, and another agent may now hold the task.",
		hint:    "stop working on the task; use the epoch as a fencing token for external changes",
	})
	dependencyNotCompleted = declare(entry{
		code: "dependency_not_completed", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The task depends on a task that did not complete.",
		hint:    "retry the dependency first with `quorate task retry`",
	})
	BadMax = declare(entry{
		code: "bad_max", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The number of tasks to lease is out of range.",
		noHint:  inDetail,
	})
	badWait = declare(entry{
		code: "bad_wait", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The wait time is out of range.",
		noHint:  inDetail,
	})
	EpochMissing = declare(entry{
		code: "epoch_missing", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The request does not include the lease's epoch.",
		hint:    "send the epoch returned with the lease",
	})
	UnknownVerdict = declare(entry{
		code: "unknown_verdict", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The verdict is not recognized.",
		noHint:  inDetail,
	})
	BadProgress = declare(entry{
		code: "bad_progress", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "The task's progress is not valid JSON.",
		noHint:  "The detail gives the byte offset.",
	})
	StateMissing = declare(entry{
		code: "state_missing", status: 422, layer: 4, retry: api.RetryNo,
		meaning: "The task checkpoint or snapshot is empty.",
		hint:    "set state to the data that the next attempt needs to resume",
	})
	StateNotJSON = declare(entry{
		code: "state_not_json", status: 422, layer: 4, retry: api.RetryNo,
		meaning: "The task checkpoint or snapshot is not valid JSON.",
		noHint:  "The detail gives the byte offset.",
	})
)

func NoTask(id string) *api.Error {
	return TaskNotFound.TaskErrorf(id, "there is no task %s", id)
}

// TaskEvicted reports an evicted exactly_once task that still has a tombstone.
func TaskEvicted(id, state string) *api.Error {
	e := TaskNotFound.TaskErrorf(id, "task %s ended as %s and was evicted after its retention period", id, state)
	e.State = state
	return e.WithHint("its idempotency key is still taken: use a new key to run it again")
}

// TaskPruned reports a task that the disk policy prune has deleted.
func TaskPruned(id, state string) *api.Error {
	e := TaskNotFound.TaskErrorf(id, "task %s ended as %s and was pruned early for lack of disk space", id, state)
	e.State = state
	return e.WithHint("its idempotency key is still taken: use a new key to run it again; raise --disk-budget or free disk space to keep tasks longer")
}

func BadTaskID(id string) *api.Error { return badTaskID.Errorf("%q is not a task ID", id) }

func Invalid(detail string) *api.Error { return invalidTask.Errorf("%s", detail) }

func InvalidText(field string, f *text.Fault) *api.Error { return Invalid(field + ", " + f.Error()) }

func Stale(id ledger.TaskID, epoch uint64) *api.Error {
	return staleLease.TaskErrorf(id.String(), "epoch %d of task %s is stale: the task was reassigned or has finished", epoch, id)
}

func DependencyNotCompleted(id, on, is string) *api.Error {
	return dependencyNotCompleted.TaskErrorf(id, "task %s depends on %s, which is %s", id, on, is)
}

func BadWait(seconds, limit float64) *api.Error {
	return badWait.Errorf("wait_seconds %g is not between 0 and %g", seconds, limit)
}
