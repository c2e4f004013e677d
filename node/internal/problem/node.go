package problem

import "github.com/quorate/quorate/node/api"

var internal = declare(entry{
	code: "internal", status: 500, layer: 5, retry: api.RetrySameKey,
	meaning: "An unexpected error occurred. The request may or may not have taken effect.",
	hint:    "retry with the same idempotency key (or epoch); see the node's log for details",
})

func Internal(err error) *api.Error { return internal.errorf("%v", err) }

// Panicked reports that a request handler panicked.
func Panicked(requestID string) *api.Error {
	return internal.errorf("internal error in request %s; see the node's log", requestID)
}

var outcomeUnknown = declare(entry{
	code: "outcome_unknown", status: 504, layer: 5, retry: api.RetrySameKey,
	meaning: "The request timed out, and the change may or may not have been applied.",
	hint:    "retry with the same idempotency key (or epoch); the change is never applied twice",
})

func UnknownOutcome(what string) *api.Error {
	return outcomeUnknown.errorf("%s may or may not have happened", what)
}

var noAnswerInTime = declare(entry{
	code: "no_answer_in_time", status: 503, layer: 5, retry: api.RetrySameKey,
	meaning: "The cluster did not finish the request within the caller's timeout.",
	hint:    "retry with the same idempotency key (or epoch), or increase the timeout",
})

func RequestTimeout(seconds uint64) *api.Error {
	return noAnswerInTime.errorf("the request did not finish within the caller's timeout of %d s", seconds)
}

var overloaded = declare(entry{
	code: "overloaded", status: 503, layer: 5, retry: api.RetryLater,
	meaning: "A shard is overloaded.",
	hint:    "slow down and try again",
})

func Overloaded(what string) *api.Error { return overloaded.errorf("%s is over its limit", what) }

var diskFull = declare(entry{
	code: "disk_full", status: 507, layer: 5, retry: api.RetryLater,
	meaning: "A node has too little free disk space to accept new tasks.",
	hint:    "free space on the node that `quorate doctor` reports; tasks can still be completed, failed and cancelled",
})

func DiskFull() *api.Error { return diskFull.errorf("too little disk space is left for new tasks") }

var memoryFull = declare(entry{
	code: "memory_full", status: 507, layer: 5, retry: api.RetryLater,
	meaning: "Unfinished tasks have used up the shard leader's memory budget.",
	hint:    "wait for tasks to finish, cancel some, or raise the memory budget; tasks can still be completed, failed and cancelled",
})

func MemoryFull() *api.Error {
	return memoryFull.errorf("unfinished tasks have used up the shard leader's memory budget")
}

var nodeStopping = declare(entry{
	code: "node_stopping", status: 503, layer: 5, retry: api.RetryLater,
	meaning: "The node is stopping, and its shards no longer accept requests.",
	hint:    "use another node",
})

var draining = declare(entry{
	code: "draining", status: 503, layer: 5, retry: api.RetryLater,
	meaning: "The node is shutting down and does not accept new work.",
	hint:    "use another node",
})

func Draining() *api.Error { return draining.errorf("this node is shutting down") }

var nodeLeaving = declare(entry{
	code: "node_leaving", status: 503, layer: 2, retry: api.RetryLater,
	meaning: "The node is shutting down and does not accept new sessions.",
	hint:    "connect to another node",
})

func NodeLeaving() *api.Error { return nodeLeaving.errorf("this node is shutting down") }

var nodeClosed = declare(entry{
	code: "node_closed", status: 503, layer: 2, retry: api.RetryNo,
	meaning: "The embedded node was closed by the program that runs it.",
	hint:    "reopen it, or connect to another node with node/client",
})

func NodeClosed() *api.Error { return nodeClosed.errorf("the node in this process was closed") }
