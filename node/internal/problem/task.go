package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

var taskNotFound = declare(entry{
	code: "task_not_found", status: 404, layer: 5, retry: api.RetryNo,
	meaning: "The task does not exist.",
	hint:    "it may belong to another cluster or have been evicted after its retention period; find its records with quorate ledger log --task",
})

func NoTask(id string) *api.Error {
	return withTask(id, taskNotFound.errorf("there is no task %s", id))
}

// TaskEvicted reports an evicted exactly_once task that still has a tombstone.
func TaskEvicted(id, state string) *api.Error {
	e := withTask(id, taskNotFound.errorf("task %s ended as %s and was evicted after its retention period", id, state))
	e.State = state
	return e.WithHint("its idempotency key is still taken: use a new key to run it again")
}

// NoTaskShard reports a task ID whose shard does not exist in this cluster.
func NoTaskShard(id string, shard uint32) *api.Error {
	return withTask(id, taskNotFound.errorf("task %s names shard %d, which this cluster does not have", id, shard))
}

var badTaskID = declare(entry{
	code: "bad_task_id", status: 400, layer: 5, retry: api.RetryNo,
	meaning: "The task ID is malformed.",
	hint:    "use the ID returned by submit: the letter t followed by 26 characters",
})

func BadTaskID(id string) *api.Error { return badTaskID.errorf("%q is not a task ID", id) }

var invalidTask = declare(entry{
	code: "invalid_task", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The task, or a request about it, has a missing or invalid field.",
	noHint:  inDetail,
})

func Invalid(detail string) *api.Error { return invalidTask.errorf("%s", detail) }

func InvalidText(field string, f *text.Fault) *api.Error { return Invalid(field + ", " + f.Error()) }

var secretInName = declare(entry{
	code: "secret_in_name", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "A name appears to contain a secret. Names are stored in the audit log.",
	hint:    "pass the secret in input, which the audit log stores only as a digest, or configure it on the agent",
})

// SecretInName rejects a name that appears to contain a secret, without quoting it.
func SecretInName(field string) *api.Error {
	return secretInName.errorf("%s appears to contain a secret, and names are stored in the audit log", field)
}

var staleLease = declare(entry{
	code: "stale_lease", status: 409, layer: 5, retry: api.RetryNo,
	meaning: "The agent's lease has ended, and another agent may now hold the task.",
	hint:    "stop working on the task; use the epoch as a fencing token for external changes",
})

func Stale(id ledger.TaskID, epoch uint64) *api.Error {
	return withTask(id.String(), staleLease.errorf("epoch %d of task %s is stale: the task was reassigned or has finished", epoch, id))
}

var dependencyNotCompleted = declare(entry{
	code: "dependency_not_completed", status: 409, layer: 5, retry: api.RetryNo,
	meaning: "The task depends on a task that did not complete.",
	hint:    "retry the dependency first with `quorate task retry`",
})

func DependencyNotCompleted(id, on, is string) *api.Error {
	return withTask(id, dependencyNotCompleted.errorf("task %s depends on %s, which is %s", id, on, is))
}

var badMax = declare(entry{
	code: "bad_max", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The number of tasks to lease is out of range.",
	noHint:  inDetail,
})

func BadMax(n, limit int) *api.Error {
	return badMax.errorf("max %d is not between 1 and %d", n, limit)
}

var badWait = declare(entry{
	code: "bad_wait", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The wait time is out of range.",
	noHint:  inDetail,
})

func BadWait(seconds, limit float64) *api.Error {
	return badWait.errorf("wait_seconds %g is not between 0 and %g", seconds, limit)
}

var epochMissing = declare(entry{
	code: "epoch_missing", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The request does not include the lease's epoch.",
	hint:    "send the epoch returned with the lease",
})

func EpochMissing() *api.Error {
	return epochMissing.errorf("epoch is required")
}

var unknownVerdict = declare(entry{
	code: "unknown_verdict", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The verdict is not recognized.",
	noHint:  inDetail,
})

func UnknownVerdict(verdict string) *api.Error {
	return unknownVerdict.errorf("unknown verdict %q: use complete, fail, unknown or release", verdict)
}

var badProgress = declare(entry{
	code: "bad_progress", status: 422, layer: 5, retry: api.RetryNo,
	meaning: "The task's progress is not valid JSON.",
	noHint:  "The detail gives the byte offset.",
})

func BadProgress(id string, f *text.Fault) *api.Error {
	return badProgress.errorf("progress of %s, %v", id, f)
}

var stateMissing = declare(entry{
	code: "state_missing", status: 422, layer: 4, retry: api.RetryNo,
	meaning: "The task checkpoint or snapshot is empty.",
	hint:    "set state to the data that the next attempt needs to resume",
})

func StateMissing(what string) *api.Error { return stateMissing.errorf("a %s requires a state", what) }

var stateNotJSON = declare(entry{
	code: "state_not_json", status: 422, layer: 4, retry: api.RetryNo,
	meaning: "The task checkpoint or snapshot is not valid JSON.",
	noHint:  "The detail gives the byte offset.",
})

func StateNotJSON(what string, f *text.Fault) *api.Error {
	return stateNotJSON.errorf("invalid %s: %v", what, f)
}
