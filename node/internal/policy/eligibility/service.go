package eligibility

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

// Service decides which agents may take which tasks, from the local control replica.
type Service struct {
	*route.Router
	fleets    *fleet.Service
	scores    *trust.Service
	readAgent func(ctx context.Context, id string) (api.Agent, error)
	flagged   []string // this node's auto-approval patterns

	autonomy autonomy
	scopes   scopes
	watchers []func(requeue bool)
}

// New returns a Service that auto-approves the patterns in approved. readAgent returns an agent with the control
// leader's measurements.
func New(r *route.Router, fleets *fleet.Service, scores *trust.Service, readAgent func(ctx context.Context, id string) (api.Agent, error), approved []string) *Service {
	n := &Service{Router: r, fleets: fleets, scores: scores, readAgent: readAgent}
	n.flagged = slices.DeleteFunc(slices.Clone(approved), func(p string) bool { return CheckAutoApprove(p) != nil })
	n.scopes.mu.dedicated = map[string]bool{}
	route.Handle(r, route.MethodAutonomy, n.autonomyHere)
	r.Control.Watch(control.TableAutonomies, n.reloadRequirements)
	r.Control.Watch(control.TableDemands, n.reloadRequirements)
	r.Control.Watch(control.TableDocuments, n.blueprintsChanged)
	r.Control.Watch(control.TableFormat, n.scanDedicated) // also runs when the replica is loaded
	fleets.Watch(n.updateScopes)
	fleets.Watch(n.autoApprovalChanged)
	return n
}

// Watch calls fn after the result of Capabilities may have changed for any agent. requeue is true if that of
// ClassFor may have changed too. fn must not block. Call Watch before the node starts.
func (n *Service) Watch(fn func(requeue bool)) { n.watchers = append(n.watchers, fn) }

func (n *Service) notify(requeue bool) {
	for _, fn := range n.watchers {
		fn(requeue)
	}
}
