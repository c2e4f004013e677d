package problem

import "github.com/quorate/quorate/node/api"

var (
	BadAgentCard = declare(entry{
		code: "bad_agent_card", status: 422, layer: 3, retry: api.RetryNo,
		meaning: "The remote agent has no agent card with an A2A 1.0 endpoint.",
		noHint:  inDetail,
	})
	BadRPC = declare(entry{
		code: "bad_rpc", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The body is valid JSON but not a JSON-RPC 2.0 request.",
		noHint:  inDetail,
	})
	RPCContentType = declare(entry{
		code: "rpc_content_type", status: 415, layer: 2, retry: api.RetryNo,
		meaning: "The A2A request has an unsupported content type.",
		hint:    "send JSON with Content-Type: application/json",
	})
	UnknownRPCMethod = declare(entry{
		code: "unknown_rpc_method", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The node does not support this A2A 1.0 method.",
		hint:    "see docs/reference/a2a-mapping.md for the supported methods, such as SendMessage and GetTask",
	})
	RPCVersion = declare(entry{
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
	NoPushConfiguration = declare(entry{
		code: "no_push_configuration", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The A2A task has no push notification configuration with this ID. A configuration is deleted after the task's final notification is delivered.",
		hint:    "call ListTaskPushNotificationConfigs to list the configurations",
	})
	SkillRequired = declare(entry{
		code: "skill_required", status: 422, layer: 3, retry: api.RetryNo,
		meaning: "The A2A message names no usable skill, and none follows from its context or its fleet. The error lists the skills.",
		hint:    "set metadata.skill, or give the fleet a default with quorate fleet put FLEET --default-skill ACTION:TARGET",
	})
	BadMessage = declare(entry{
		code: "bad_message", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The A2A message has a missing or invalid field.",
		noHint:  inDetail,
	})
)

// RPCUnsupported rejects a request that the task does not support in its current state.
func RPCUnsupported(id, hint, format string, args ...any) *api.Error {
	return rpcUnsupported.TaskErrorf(id, format, args...).WithHint("%s", hint)
}

func NotCancelable(id, state string) *api.Error {
	return notCancelable.TaskErrorf(id, "task %s is %s", id, state)
}
