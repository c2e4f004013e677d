package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

var taskNotFound = declare(entry{
	code: "task_not_found", status: 404, layer: 5, retry: api.RetryNo,
	means: "The cluster has no such task.",
	hint:  "another cluster's, or evicted after its retention: quorate ledger log --task finds its records",
})

func NoTask(id string) *api.Error { return of(id, taskNotFound.says("there is no task %s", id)) }

// TaskEvicted reports an exactly_once task of which only the tombstone is left.
func TaskEvicted(id, state string) *api.Error {
	e := of(id, taskNotFound.says("task %s ended as %s and was evicted after its retention", id, state))
	e.State = state
	return e.WithHint("its idempotency key is still taken: use a new key to run it again")
}

// NoTaskShard is a task ID that no task of this cluster can have.
func NoTaskShard(id string, shard uint32) *api.Error {
	return of(id, taskNotFound.says("task %s names shard %d, which this cluster does not have", id, shard))
}

var badTaskID = declare(entry{
	code: "bad_task_id", status: 400, layer: 5, retry: api.RetryNo,
	means: "That is no task ID.",
	hint:  "task IDs are what submit answered: t and 26 characters",
})

func BadTaskID(id string) *api.Error { return badTaskID.says("%q is not a task ID", id) }

var invalidTask = declare(entry{
	code: "invalid_task", status: 422, layer: 5, retry: api.RetryNo,
	means:  "A task, or what is said of one, lacks something, or says something impossible.",
	noHint: inDetail,
})

func Invalid(detail string) *api.Error { return invalidTask.says("%s", detail) }

func Text(field string, f *text.Fault) *api.Error { return Invalid(field + ", " + f.Error()) }

var secretInName = declare(entry{
	code: "secret_in_name", status: 422, layer: 5, retry: api.RetryNo,
	means: "A name looks like it holds a secret, and the audit log keeps names.",
	hint:  "pass the secret in input, of which the audit log has a digest only, or let the agent hold it",
})

// SecretInName does not show the name again.
func SecretInName(field string) *api.Error {
	return secretInName.says("%s looks like it holds a secret, and names stand in the audit log", field)
}

var staleLease = declare(entry{
	code: "stale_lease", status: 409, layer: 5, retry: api.RetryNo,
	means: "The agent no longer holds the task: its lease is over, and another agent may have it.",
	hint:  "drop the work; what it changed outside must be fenced by the epoch",
})

func Stale(id ledger.TaskID, epoch uint64) *api.Error {
	return of(id.String(), staleLease.says("epoch %d of task %s is over: the task was given to another agent or has ended", epoch, id))
}

var dependencyNotCompleted = declare(entry{
	code: "dependency_not_completed", status: 409, layer: 5, retry: api.RetryNo,
	means: "The task waits for another one that did not complete.",
	hint:  "`quorate task retry` the other one first",
})

func WaitsInVain(id, on, is string) *api.Error {
	return of(id, dependencyNotCompleted.says("task %s waits for %s, which is %s", id, on, is))
}

var badMax = declare(entry{
	code: "bad_max", status: 422, layer: 5, retry: api.RetryNo,
	means:  "Nobody can lease that many tasks at once.",
	noHint: inDetail,
})

func BadMax(n, limit int) *api.Error { return badMax.says("max %d is not within 1 to %d", n, limit) }

var badWait = declare(entry{
	code: "bad_wait", status: 422, layer: 5, retry: api.RetryNo,
	means:  "Nobody can wait that long in one request.",
	noHint: inDetail,
})

func BadWait(seconds, limit float64) *api.Error {
	return badWait.says("wait_seconds %g is not within 0 to %g", seconds, limit)
}

var epochMissing = declare(entry{
	code: "epoch_missing", status: 422, layer: 5, retry: api.RetryNo,
	means: "The request does not say which lease of the task it is about.",
	hint:  "send the epoch that the lease has",
})

func EpochMissing() *api.Error {
	return epochMissing.says("a claim carries the epoch that the lease answered")
}

var unknownVerdict = declare(entry{
	code: "unknown_verdict", status: 422, layer: 5, retry: api.RetryNo,
	means:  "No task ends that way.",
	noHint: inDetail,
})

func UnknownVerdict(verdict string) *api.Error {
	return unknownVerdict.says("verdict %q: want complete, fail, unknown or release", verdict)
}

var badProgress = declare(entry{
	code: "bad_progress", status: 422, layer: 5, retry: api.RetryNo,
	means:  "A task's progress is no JSON.",
	noHint: "The detail names the byte.",
})

func BadProgress(id string, f *text.Fault) *api.Error {
	return badProgress.says("progress of %s, %v", id, f)
}

var stateMissing = declare(entry{
	code: "state_missing", status: 422, layer: 4, retry: api.RetryNo,
	means: "A checkpoint or a snapshot of a task is empty.",
	hint:  "send as state what the next attempt needs to go on",
})

func StateMissing(what string) *api.Error { return stateMissing.says("a %s has a state", what) }

var stateNotJSON = declare(entry{
	code: "state_not_json", status: 422, layer: 4, retry: api.RetryNo,
	means:  "A checkpoint or a snapshot of a task is no JSON.",
	noHint: "The detail names the byte.",
})

func StateNotJSON(what string, f *text.Fault) *api.Error {
	return stateNotJSON.says("the %s, %v", what, f)
}
