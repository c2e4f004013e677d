package problem

import "github.com/quorate/quorate/node/api"

var (
	badRPC = declare(entry{
		code: "bad_rpc", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The body is valid JSON but not a JSON-RPC 2.0 request.",
		noHint:  inDetail,
	})
	unknownRPCMethod = declare(entry{
		code: "unknown_rpc_method", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The node does not support this A2A 1.0 method.",
		hint:    "see docs/a2a.md for the supported methods, such as SendMessage and GetTask",
	})
	rpcVersion = declare(entry{
		code: "rpc_version", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The client uses an unsupported A2A version.",
		hint:    "use an A2A 1.0 client: it sends the header A2A-Version: 1.0 and calls SendMessage instead of message/send",
	})
	rpcUnsupported = declare(entry{
		code: "rpc_unsupported", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The A2A request is valid, but the task does not support it in its current state.",
		varies:  "The hint suggests an alternative.",
	})
	notCancelable = declare(entry{
		code: "not_cancelable", status: 409, layer: 5, retry: api.RetryNo,
		meaning: "The A2A task has already finished and cannot be cancelled.",
		hint:    "call GetTask to see its outcome",
	})
	noPush = declare(entry{
		code: "no_push_configuration", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The A2A task has no push notification configuration with this ID. A configuration is deleted after the task's final notification is delivered.",
		hint:    "call ListTaskPushNotificationConfigs to list the configurations",
	})
	badMessage = declare(entry{
		code: "bad_message", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The A2A message has a missing or invalid field.",
		noHint:  inDetail,
	})
)

func BadRPC(format string, args ...any) *api.Error { return badRPC.errorf(format, args...) }

func NoRPCMethod(name string) *api.Error {
	return unknownRPCMethod.errorf("there is no method %s", name)
}

func BadRPCVersion(is, want string) *api.Error {
	return rpcVersion.errorf("unsupported A2A version %s; use %s", is, want)
}

// RPCUnsupported rejects a request that the task does not support in its current state.
func RPCUnsupported(id, hint, format string, args ...any) *api.Error {
	return withTask(id, rpcUnsupported.errorf(format, args...).WithHint("%s", hint))
}

func NotCancelable(id, state string) *api.Error {
	return withTask(id, notCancelable.errorf("task %s is %s", id, state))
}

func BadMessage(format string, args ...any) *api.Error { return badMessage.errorf(format, args...) }

func NoPush(task, id string) *api.Error {
	return withTask(task, noPush.errorf("task %s has no push notification configuration %.80q", task, id))
}

var badCard = declare(entry{
	code: "bad_agent_card", status: 422, layer: 3, retry: api.RetryNo,
	meaning: "The remote agent has no agent card with an A2A 1.0 endpoint.",
	noHint:  inDetail,
})

func BadCard(format string, args ...any) *api.Error { return badCard.errorf(format, args...) }
