package blueprint

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Blueprints"}

// Query is the input for listing blueprints. If All is set, the list includes unverified ones.
type Query struct {
	All bool `query:"all"`
}

// Operations on blueprints.
var (
	ListOp = ops.Declare(Ops, "list_blueprints", "GET /v1/blueprints", "List verified blueprints (combinations of model, harness and hardware). Set all to include unverified ones.",
		ops.View, ops.ByHandler, func(n *Blueprints, ctx context.Context, q Query) (api.BlueprintList, error) {
			return n.List(ctx, q.All)
		})
	VersionOp = ops.Declare(Ops, "blueprint_version", "GET /v1/blueprints/version", "Get the version of the blueprint list, to detect changes.",
		ops.View, ops.ByHandler, func(n *Blueprints, ctx context.Context, _ ops.None) (api.BlueprintVersion, error) {
			list, err := n.List(ctx, false)
			return api.BlueprintVersion{Version: list.Version, Updated: list.Updated, Count: list.Count}, err
		})
	GetOp = ops.Declare(Ops, "get_blueprint", "GET /v1/blueprints/{id}", "Get a blueprint, including its Markdown body.",
		ops.View, ops.ByHandler, (*Blueprints).Get)
	SubmitOp = ops.Declare(Ops, "submit_blueprint", "POST /v1/blueprints/submit", "Submit an unverified blueprint.",
		ops.Submit, ops.ByHandler, func(n *Blueprints, ctx context.Context, in api.NewBlueprint) (api.SubmittedBlueprint, error) {
			return n.Submit(ctx, in.Content)
		})
	MatchOp = ops.Declare(Ops, "match_blueprints", "POST /v1/blueprints/match", "Find the blueprints that fit a machine, and suggest alternatives.",
		ops.View, ops.ByHandler, func(n *Blueprints, ctx context.Context, s api.BlueprintSystem) (api.BlueprintMatch, error) {
			if s.RAM < 0 {
				return api.BlueprintMatch{}, problem.InvalidSystem("ram_gb", s.RAM)
			}
			if s.Disk < 0 {
				return api.BlueprintMatch{}, problem.InvalidSystem("disk_gb", s.Disk)
			}
			list, err := n.List(ctx, false)
			return Match(list, s), err
		})
	_ = ops.Declare(Ops, "verify_blueprint", "POST /v1/blueprints/{id}/verify", "Mark a blueprint as verified, or record the result of a task that ran its checks.",
		ops.Operate, ops.ByHandler, func(n *Blueprints, ctx context.Context, in ops.ByID[api.BlueprintTrial]) (api.Blueprint, error) {
			if in.Body.TaskID != "" && in.Body.System != "" {
				return api.Blueprint{}, problem.InvalidBlueprintRun.Errorf("set either task_id or verified_system")
			}
			if in.Body.TaskID != "" {
				return n.verifyByTask(ctx, in.ID, in.Body.TaskID)
			}
			return n.Verify(ctx, in.ID, in.Body.System)
		})
	_ = ops.Declare(Ops, "remove_blueprint", "DELETE /v1/blueprints/{id}", "Delete a blueprint.",
		ops.Operate, ops.ByHandler, ops.NoOutput((*Blueprints).Remove))
)
