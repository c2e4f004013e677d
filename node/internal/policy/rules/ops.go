package rules

import (
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Compliance"}

// Operations on rule packs.
var (
	_ = ops.Declare(Ops, "validate_intent", "POST /v1/compliance/validate", "Evaluate every policy control for a task without submitting or recording it.",
		ops.View, ops.InFleet("Task.FleetID"), (*Rules).ValidateCompliance)
	ListPacksOp = ops.Declare(Ops, "list_packs", "GET /v1/compliance/packs", "List rule packs and the fleets bound to them.",
		ops.View, ops.ByHandler, ops.NoInput((*Rules).Packs), ops.StaleReads)
	_ = ops.Declare(Ops, "put_pack", "POST /v1/compliance/packs", "Add a rule pack. Versions are immutable.",
		ops.Operate, ops.ClusterWide, (*Rules).PutPack)
	GetPackOp = ops.Declare(Ops, "get_pack", "GET /v1/compliance/packs/{name}", "Get a rule pack by ID@version.",
		ops.View, ops.ByHandler, (*Rules).Pack, ops.StaleReads)
	_ = ops.Declare(Ops, "remove_pack", "DELETE /v1/compliance/packs/{name}", "Delete a rule pack that no fleet is bound to or pins.",
		ops.Operate, ops.ClusterWide, ops.NoOutput((*Rules).RemovePack))
	_ = ops.Declare(Ops, "bind_fleet", "POST /v1/compliance/fleets/{fleet}", "Replace the rule packs that a fleet's tasks are checked against. Fleet * adds packs to all fleets.",
		ops.Operate, ops.InFleet("FleetID"), (*Rules).BindFleet)
)
