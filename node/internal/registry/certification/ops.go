package certification

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/registry/identity"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Certification"}

// Operations on certificates and fleets' requirements.
var (
	_ = ops.Declare(Ops, "list_certificates", "GET /v1/certification", "List agents' certificates, including those that are no longer valid.",
		ops.View, ops.ByHandler, (*Certificates).Certificates)
	_ = ops.Declare(Ops, "certify_agent", "POST /v1/certification", "Issue a certificate from a test report. The cluster checks the report against the tasks that it lists.",
		ops.Operate, ops.ClusterWide, (*Certificates).Certify)
	_ = ops.Declare(Ops, "get_certificate", "GET /v1/certification/{id}", "Get an agent's certificate.",
		ops.View, ops.ByHandler, (*Certificates).Certificate)
	_ = ops.Declare(Ops, "withdraw_certificate", "DELETE /v1/certification/{id}", "Revoke an agent's certificate.",
		ops.Operate, identity.Manages("ID", problem.NoCertificate), ops.NoOutput(func(n *Certificates, ctx context.Context, in ops.Removal) error {
			return n.Withdraw(ctx, in.ID, in.Reason)
		}))
	VerifyOp = ops.Declare(Ops, "verify_certification", "GET /v1/certification/verify/{id}", "Get an agent's certification status in the Works With Agents format.",
		ops.View, ops.ByHandler, (*Certificates).Certification)
	_ = ops.Declare(Ops, "get_fleet_certification", "GET /v1/fleets/{fleet}/certification", "Get a fleet's certification requirements.",
		ops.View, ops.InFleet(""), (*Certificates).Demands)
	_ = ops.Declare(Ops, "set_fleet_certification", "PUT /v1/fleets/{fleet}/certification", "Require certificates from the agents that receive a fleet's tasks. Fleet * sets the default.",
		ops.Operate, ops.InFleet("FleetID"), func(n *Certificates, ctx context.Context, in api.FleetCertification) (api.FleetCertification, error) {
			return n.changeDemands(ctx, in, false)
		})
	_ = ops.Declare(Ops, "remove_fleet_certification", "DELETE /v1/fleets/{fleet}/certification", "Reset a fleet's certification requirements to the default.",
		ops.Operate, ops.InFleet(""), func(n *Certificates, ctx context.Context, fleet string) (ops.None, error) {
			_, err := n.changeDemands(ctx, api.FleetCertification{FleetID: fleet, By: ops.Actor(ctx, "")}, true)
			return ops.None{}, err
		})
)
