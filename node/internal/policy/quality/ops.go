package quality

import (
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Quality gates"}

// Operations on quality gates.
var (
	_ = ops.Declare(Ops, "put_gate", "PUT /v1/gates/{name}", "Create or update a quality gate that checks the results of a fleet or capability. It applies to all results that arrive afterwards.",
		ops.Operate, ops.InFleet("FleetID"), (*Quality).Put, ops.Client("PutGate"))
	_ = ops.Declare(Ops, "list_gates", "GET /v1/gates", "List quality gates and the agents that check results.",
		ops.View, ops.ByHandler, ops.NoInput((*Quality).List), ops.Client("Gates"))
	_ = ops.Declare(Ops, "remove_gate", "DELETE /v1/gates/{name}", "Delete a quality gate.",
		ops.Operate, ops.ByHandler, ops.NoOutput((*Quality).Remove), ops.Client("RemoveGate"))
)
