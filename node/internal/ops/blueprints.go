package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/registry/blueprint"
)

type blueprintID struct {
	ID string `path:"id"`
}

type blueprintQuery struct {
	All bool `query:"all"`
}

type verifyBlueprint struct {
	blueprintID
	Body api.BlueprintTrial
}

// blueprintTable returns the blueprint operations.
func blueprintTable(b Backend) []Operation {
	return []Operation{
		row("GET", "/v1/blueprints", "list_blueprints", "List verified blueprints (combinations of model, harness and hardware). Set all to include unverified ones.", Look,
			func(ctx context.Context, q blueprintQuery) (api.BlueprintList, error) {
				return b.Blueprints(ctx, q.All)
			}),
		row("GET", "/v1/blueprints/version", "blueprint_version", "Get the version of the blueprint list, to detect changes.", Look,
			func(ctx context.Context, _ none) (api.BlueprintVersion, error) { return VersionOfBlueprints(ctx, b) }),
		row("GET", "/v1/blueprints/{id}", "get_blueprint", "Get a blueprint, including its Markdown body.", Look,
			func(ctx context.Context, in blueprintID) (api.Blueprint, error) { return b.Blueprint(ctx, in.ID) }),
		row("POST", "/v1/blueprints/submit", "submit_blueprint", "Submit an unverified blueprint.", Submit,
			func(ctx context.Context, in struct{ Body api.NewBlueprint }) (api.SubmittedBlueprint, error) {
				return b.SubmitBlueprint(ctx, in.Body.Content, actorName(ctx, ""))
			}),
		row("POST", "/v1/blueprints/match", "match_blueprints", "Find the blueprints that fit a machine, and suggest alternatives.", Look,
			func(ctx context.Context, in struct{ Body api.BlueprintSystem }) (api.BlueprintMatch, error) {
				return MatchBlueprints(ctx, b, in.Body)
			}),
		row("POST", "/v1/blueprints/{id}/verify", "verify_blueprint", "Mark a blueprint as verified.", Operate,
			func(ctx context.Context, in verifyBlueprint) (api.Blueprint, error) {
				return b.VerifyBlueprint(ctx, in.ID, in.Body.System, actorName(ctx, ""))
			}),
		row("DELETE", "/v1/blueprints/{id}", "remove_blueprint", "Delete a blueprint.", Operate, func(ctx context.Context, in blueprintID) (none, error) {
			return none{}, b.RemoveBlueprint(ctx, in.ID, actorName(ctx, ""))
		}),
	}
}

// VersionOfBlueprints returns the version of the blueprint list.
func VersionOfBlueprints(ctx context.Context, b Backend) (api.BlueprintVersion, error) {
	list, err := b.Blueprints(ctx, false)
	return api.BlueprintVersion{Version: list.Version, Updated: list.Updated, Count: list.Count}, err
}

// MatchBlueprints returns the verified blueprints that fit a machine.
func MatchBlueprints(ctx context.Context, b Backend, s api.BlueprintSystem) (api.BlueprintMatch, error) {
	if s.RAM < 0 {
		return api.BlueprintMatch{}, problem.InvalidSystem("ram_gb", s.RAM)
	}
	if s.Disk < 0 {
		return api.BlueprintMatch{}, problem.InvalidSystem("disk_gb", s.Disk)
	}
	list, err := b.Blueprints(ctx, false)
	return blueprint.Match(list, s), err
}
