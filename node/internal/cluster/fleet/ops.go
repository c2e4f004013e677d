package fleet

import "github.com/quorate/quorate/node/internal/ops"

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Fleets"}

// Operations on fleet records.
var (
	PutOp = ops.Declare(Ops, "put_fleet", "PUT /v1/fleets/{fleet}", "Create or replace a fleet's record. Omitted fields return to their defaults.",
		ops.Operate, ops.ClusterWide, (*Service).Put, ops.Client("PutFleet"))
	GetOp = ops.Declare(Ops, "get_fleet", "GET /v1/fleets/{fleet}", "Get a fleet's record and its use of its quota.",
		ops.View, ops.InFleet(""), (*Service).Get, ops.Client("Fleet"))
	ListOp = ops.Declare(Ops, "list_fleets", "GET /v1/fleets", "List the declared fleets.",
		ops.View, ops.ByHandler, ops.NoInput((*Service).List), ops.Client("Fleets"))
	_ = ops.Declare(Ops, "close_fleet", "POST /v1/fleets/{fleet}/close", "Close a fleet to shared agents and their tokens, and list those that lose access.",
		ops.Operate, ops.ClusterWide, (*Service).Close, ops.Client("CloseFleet"))
	RemoveOp = ops.Declare(Ops, "remove_fleet", "DELETE /v1/fleets/{fleet}", "Delete a fleet's record. An open fleet keeps its tasks, tokens and agents. A closed one must be empty, and stays closed.",
		ops.Operate, ops.ClusterWide, ops.NoOutput((*Service).Remove), ops.Client("RemoveFleet"))
	_ = ops.Declare(Ops, "disable_fleet", "POST /v1/fleets/{fleet}/disable", "Stop a fleet: reject its tokens and new work, and start none of its tasks. Nothing is deleted.",
		ops.Operate, ops.ClusterWide, (*Service).Disable, ops.Client("DisableFleet"))
	_ = ops.Declare(Ops, "enable_fleet", "POST /v1/fleets/{fleet}/enable", "Enable a disabled fleet.",
		ops.Operate, ops.ClusterWide, (*Service).Enable, ops.Client("EnableFleet"))
	_ = ops.Declare(Ops, "pause", "POST /v1/pause", "Pause a fleet, a capability or a task tree. Running attempts finish, nothing new starts, and submissions still queue.",
		ops.Operate, ops.InFleet("FleetID").And(ops.Of("TaskID", ops.OptionalTaskVisible)), (*Service).Pause, ops.Client("PauseTasks"))
	_ = ops.Declare(Ops, "resume", "POST /v1/resume", "End the pause with exactly this fleet, capability or task, and list the others.",
		ops.Operate, ops.InFleet("FleetID"), (*Service).Resume, ops.Client("ResumeTasks"))
	_ = ops.Declare(Ops, "list_pauses", "GET /v1/pauses", "List the pauses and the disabled fleets.",
		ops.View, ops.ByHandler, ops.NoInput((*Service).Pauses), ops.Client("Pauses"))
	SettingsOp = ops.Declare(Ops, "get_fleet_settings", "GET /v1/fleet-settings", "Get the cluster-wide settings for fleets.",
		ops.View, ops.ByHandler, ops.NoInput((*Service).Settings), ops.Client("FleetSettings"))
	PutSettingsOp = ops.Declare(Ops, "put_fleet_settings", "PUT /v1/fleet-settings", "Replace the cluster-wide settings for fleets.",
		ops.Operate, ops.ClusterWide, (*Service).PutSettings, ops.Client("PutFleetSettings"))
)
