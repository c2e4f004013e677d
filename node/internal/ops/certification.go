package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

type certificateQuery struct {
	Tier   string `query:"tier"`
	Limit  int    `query:"limit"`
	Cursor string `query:"cursor"`
}

// certificationTable returns the operations for agent certificates and fleet requirements.
func certificationTable(b Backend) []Operation {
	return []Operation{
		row("GET", "/v1/certification", "list_certificates", "List agents' certificates, including those that are no longer valid.", Look, func(ctx context.Context, q certificateQuery) (api.CertificatePage, error) {
			return b.Certificates(ctx, api.CertificateFilter(q))
		}),
		row("POST", "/v1/certification", "certify_agent", "Issue a certificate from a test report. The cluster checks the report against the tasks that it lists.", Operate,
			func(ctx context.Context, in struct{ Body api.CertificationRequest }) (api.Certificate, error) {
				in.Body.By = actorName(ctx, in.Body.By)
				return b.Certify(ctx, in.Body)
			}),
		row("GET", "/v1/certification/{id}", "get_certificate", "Get an agent's certificate.", Look, func(ctx context.Context, in taskID) (api.Certificate, error) { return b.Certificate(ctx, in.ID) }),
		row("DELETE", "/v1/certification/{id}", "withdraw_certificate", "Revoke an agent's certificate.", Operate, func(ctx context.Context, in struct {
			ID     string `path:"id"`
			Reason string `query:"reason"`
		}) (none, error) {
			return none{}, b.WithdrawCertificate(ctx, in.ID, in.Reason)
		}),
		row("GET", "/v1/certification/verify/{id}", "verify_certification", "Get an agent's certification status in the Works With Agents format.", Look, func(ctx context.Context, in taskID) (api.Certification, error) {
			return b.Certification(ctx, in.ID)
		}),
		row("POST", "/v1/agents/{id}/disconnect", "disconnect_agent", "Close an agent's connection to simulate a node failure. The agent keeps its leases if it reconnects.", Operate,
			func(ctx context.Context, in taskID) (none, error) { return none{}, b.Disconnect(ctx, in.ID) }),
		row("GET", "/v1/fleets/{fleet}/certification", "get_fleet_certification", "Get a fleet's certification requirements.", Look,
			func(ctx context.Context, in fleetID) (api.FleetCertification, error) {
				return b.FleetCertification(ctx, in.Fleet)
			}).fleetScoped(),
		row("PUT", "/v1/fleets/{fleet}/certification", "set_fleet_certification", "Require certificates from the agents that receive a fleet's tasks. Fleet * sets the default.", Operate,
			func(ctx context.Context, in ofFleet[api.FleetCertification]) (api.FleetCertification, error) {
				if err := fillFleetAndActor(ctx, in.Fleet, &in.Body.FleetID, &in.Body.By); err != nil {
					return api.FleetCertification{}, err
				}
				return b.SetFleetCertification(ctx, in.Body)
			}).fleetScoped(),
		row("DELETE", "/v1/fleets/{fleet}/certification", "remove_fleet_certification", "Reset a fleet's certification requirements to the default.", Operate, func(ctx context.Context, in fleetID) (none, error) {
			return none{}, b.RemoveFleetCertification(ctx, in.Fleet, actorName(ctx, ""))
		}).fleetScoped(),
	}
}

func (g *guard) FleetCertification(ctx context.Context, fleet string) (api.FleetCertification, error) {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return api.FleetCertification{}, err
	}
	return g.Backend.FleetCertification(ctx, fleet)
}

func (g *guard) SetFleetCertification(ctx context.Context, in api.FleetCertification) (api.FleetCertification, error) {
	if err := scopeFleet(ctx, &in.FleetID); err != nil {
		return in, err
	}
	return g.Backend.SetFleetCertification(ctx, in)
}

func (g *guard) RemoveFleetCertification(ctx context.Context, fleet, by string) error {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return err
	}
	return g.Backend.RemoveFleetCertification(ctx, fleet, by)
}
