package limit

import (
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Concurrency and rate limits"}

// Named identifies a limit in a request.
type Named struct {
	Name    string `path:"name"`
	FleetID string `query:"fleet_id"`
}

// Operations on limits.
var (
	_ = ops.Declare(Ops, "put_limit", "PUT /v1/limits/{name}", "Create or replace a concurrency and rate limit. It also applies to the tasks that already wait. Only an admin may change a limit that an admin wrote.",
		ops.Submit, ops.IntoFleet("FleetID"), (*Service).Put, ops.Client("PutLimit"))
	_ = ops.Declare(Ops, "get_limit", "GET /v1/limits/{name}", "Get a limit with the numbers of running and waiting tasks.",
		ops.View, ops.IntoFleet("FleetID"), (*Service).Get)
	ListOp = ops.Declare(Ops, "list_limits", "GET /v1/limits", "List limits with their usage, and the missing limits that tasks wait for.",
		ops.View, ops.InFleet("FleetID"), (*Service).List, ops.Client("Limits"))
	_ = ops.Declare(Ops, "remove_limit", "DELETE /v1/limits/{name}", "Delete a limit. The tasks that name it wait until it exists again.",
		ops.Submit, ops.IntoFleet("FleetID"), ops.NoOutput((*Service).Remove))
)
