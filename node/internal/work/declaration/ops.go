package declaration

import (
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/directory"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Declarations"}

// Filter selects the declarations of a fleet, or of all fleets.
type Filter struct {
	FleetID string `query:"fleet_id"`
}

// Named identifies a declaration in a request.
type Named struct {
	Capability string `path:"capability"`
	FleetID    string `query:"fleet_id"`
}

// Operations on declarations.
var (
	_ = ops.Declare(Ops, "declare_handlers", "POST /v1/declarations", "Store the options of a registered agent's handlers in its fleet. They fill the fields that a submission leaves unset.",
		ops.Work, directory.Runs("AgentID"), (*Service).Declare)
	_ = ops.Declare(Ops, "list_declarations", "GET /v1/declarations", "List the options that handlers have declared.",
		ops.View, ops.InFleet("FleetID"), (*Service).List)
	_ = ops.Declare(Ops, "remove_declaration", "DELETE /v1/declarations/{capability}", "Delete the declaration of a capability. Existing tasks keep their options.",
		ops.Operate, ops.IntoFleet("FleetID"), ops.NoOutput((*Service).Remove))
)
