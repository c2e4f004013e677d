package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// ofFleet is an input with a fleet in the path and a body of type B.
type ofFleet[B any] struct {
	Fleet string `path:"fleet"`
	Body  B
}

type fleetID struct {
	Fleet string `path:"fleet"`
}

type packID struct {
	Name string `path:"name"`
}

// fillFleetAndActor sets a body's fleet from the path and its actor from the caller. It rejects a body that
// names a different fleet.
func fillFleetAndActor(ctx context.Context, path string, fleet, who *string) error {
	if *fleet != "" && *fleet != path {
		return problem.BadParameter("fleet_id %q does not match the fleet in the path, %q", *fleet, path)
	}
	*fleet, *who = path, actorName(ctx, *who)
	return nil
}

func ruleTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/compliance/validate", "validate_intent", "Evaluate an intent against the rules without declaring or recording it.", Look,
			func(ctx context.Context, in struct{ Body api.ComplianceRequest }) (api.ComplianceDecision, error) {
				return b.ValidateCompliance(ctx, in.Body)
			}).fleetScoped(),
		row("GET", "/v1/compliance/packs", "list_packs", "List rule packs and the fleets bound to them.", Look, func(ctx context.Context, _ none) (api.PackPage, error) { return b.Packs(ctx) }).read(),
		row("POST", "/v1/compliance/packs", "put_pack", "Add a rule pack. Versions are immutable.", Operate, func(ctx context.Context, in struct{ Body api.PackText }) (api.RulePack, error) {
			in.Body.By = actorName(ctx, in.Body.By)
			return b.PutPack(ctx, in.Body)
		}),
		row("GET", "/v1/compliance/packs/{name}", "get_pack", "Get a rule pack by ID@version.", Look, func(ctx context.Context, in packID) (api.RulePack, error) { return b.Pack(ctx, in.Name) }).read(),
		row("DELETE", "/v1/compliance/packs/{name}", "remove_pack", "Delete a rule pack that no fleet is bound to.", Operate, func(ctx context.Context, in packID) (none, error) {
			return none{}, b.RemovePack(ctx, in.Name, actorName(ctx, ""))
		}),
		row("POST", "/v1/compliance/fleets/{fleet}", "bind_fleet", "Replace the rule packs that a fleet's intents are checked against.", Operate, func(ctx context.Context, in ofFleet[api.FleetPacks]) (api.FleetPacks, error) {
			if err := fillFleetAndActor(ctx, in.Fleet, &in.Body.FleetID, &in.Body.By); err != nil {
				return api.FleetPacks{}, err
			}
			return b.BindFleet(ctx, in.Body)
		}).fleetScoped(),
	}
}

// autonomyTable returns the operations that control which agents need human approval.
func autonomyTable(b Backend) []Operation {
	return []Operation{
		row("GET", "/v1/fleets/{fleet}/autonomy", "get_autonomy", "Get the minimum trust tier that agents need to receive a fleet's tasks without human approval.", Look,
			func(ctx context.Context, in fleetID) (api.Autonomy, error) { return b.Autonomy(ctx, in.Fleet) }).fleetScoped().read(),
		row("PUT", "/v1/fleets/{fleet}/autonomy", "set_autonomy", "Set the minimum trust tier that agents need to receive a fleet's tasks without human approval. Fleet * sets the default.", Operate,
			func(ctx context.Context, in ofFleet[api.Autonomy]) (api.Autonomy, error) {
				if err := fillFleetAndActor(ctx, in.Fleet, &in.Body.FleetID, &in.Body.By); err != nil {
					return api.Autonomy{}, err
				}
				return b.SetAutonomy(ctx, in.Body)
			}).fleetScoped(),
		row("DELETE", "/v1/fleets/{fleet}/autonomy", "remove_autonomy", "Reset a fleet's minimum trust tier to the default.", Operate, func(ctx context.Context, in fleetID) (none, error) {
			return none{}, b.RemoveAutonomy(ctx, in.Fleet, actorName(ctx, ""))
		}).fleetScoped(),
	}
}

// retentionTable returns the retention operations.
func retentionTable(b Backend) []Operation {
	return []Operation{
		row("GET", "/v1/retention", "list_retentions", "List the fleets' retention settings.", Look, func(ctx context.Context, _ none) (api.RetentionPage, error) { return b.Retentions(ctx) }).read(),
		row("PUT", "/v1/fleets/{fleet}/retention", "set_retention", "Set how long a fleet's finished tasks and idempotency keys are kept. Fleet * sets the default.", Operate,
			func(ctx context.Context, in ofFleet[api.Retention]) (api.Retention, error) {
				if err := fillFleetAndActor(ctx, in.Fleet, &in.Body.FleetID, &in.Body.By); err != nil {
					return api.Retention{}, err
				}
				return b.SetRetention(ctx, in.Body)
			}).fleetScoped(),
		row("DELETE", "/v1/fleets/{fleet}/retention", "remove_retention", "Reset a fleet's task retention to the default.", Operate, func(ctx context.Context, in fleetID) (none, error) {
			return none{}, b.RemoveRetention(ctx, in.Fleet, actorName(ctx, ""))
		}).fleetScoped(),
		row("PUT", "/v1/fleets/{fleet}/record-retention", "set_record_retention", "Set how long a fleet's audit records stay in the journals. Fleet * sets the default, which also applies to records without a fleet.", Operate,
			func(ctx context.Context, in ofFleet[api.RecordRetention]) (api.RecordRetention, error) {
				if err := fillFleetAndActor(ctx, in.Fleet, &in.Body.FleetID, &in.Body.By); err != nil {
					return api.RecordRetention{}, err
				}
				return b.SetRecordRetention(ctx, in.Body)
			}).fleetScoped(),
		row("DELETE", "/v1/fleets/{fleet}/record-retention", "remove_record_retention", "Reset a fleet's audit record retention to the default.", Operate, func(ctx context.Context, in fleetID) (none, error) {
			return none{}, b.RemoveRecordRetention(ctx, in.Fleet, actorName(ctx, ""))
		}).fleetScoped(),
	}
}
