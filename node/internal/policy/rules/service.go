package rules

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/policy"
)

// Rules decides whether a task is allowed, at which guarantee level and with how many approvals.
type Rules struct {
	*route.Router
	Fleets      *fleet.Service
	packs       packCache
	policy      policy.Func // the embedding program's; may be nil
	eligibility *eligibility.Service
	Streaks     *streak.Recorder         // receives the refusals of queued tasks; the node sets its own
	bindings    atomic.Pointer[bindings] // nil if no pack applies to any fleet
	barred      barred
	prompts     sync.Map // the keys are normal verbs; see non_tools.go

	// GateControls returns the verdicts of a task's quality gates. The node sets it.
	GateControls func(*task.Task) []api.Control
	// MCPServers returns the names of the credentials for MCP servers. The node sets it.
	MCPServers func() []string
	// Links is set by the node.
	Links Links
	// DeriveKey returns the cluster's secret key for a purpose. The node sets it.
	DeriveKey func(ctx context.Context, purpose string) ([]byte, error)
}

// Links identifies the tasks of the links between sites and their hub.
type Links interface {
	// ApprovedAtHub reports whether a task is a copy that this site's link has taken from its hub.
	ApprovedAtHub(*policy.Intent) bool
	// IsCarrier reports whether a task is a link's carrier. It does no work, so rules and gates apply to its copy instead.
	IsCarrier(fleet, action, target string) bool
}

type noLinks struct{}

func (noLinks) ApprovedAtHub(*policy.Intent) bool { return false }
func (noLinks) IsCarrier(_, _, _ string) bool     { return false }

// New returns a Rules that applies the embedding program's policy (own, which may be nil), the fleets' rule packs
// and their requirements of agents.
func New(r *route.Router, fleets *fleet.Service, e *eligibility.Service, own policy.Func) *Rules {
	n := &Rules{Router: r, Fleets: fleets, eligibility: e, policy: own, Streaks: new(streak.Recorder), Links: noLinks{}}
	n.barred.until = map[ledger.TaskID]map[string]int64{}
	fleets.Watch(n.reloadBindings)
	r.Control.Watch(control.TablePacks, n.reloadBindings)
	r.Control.Watch(control.TableBindings, n.reloadBindings)
	route.Handle(r, route.MethodPacks, n.packsHere)
	route.Handle(r, route.MethodAutoApprove, n.flaggedHere)
	route.Handle(r, route.MethodPrompts, n.promptsHere)
	route.Handle(r, route.MethodBarAgent, n.barHere)
	route.Handle(r, route.MethodApprovers, n.approversHere)
	route.HandleFull(r, route.MethodEvaluatePacks, n.evaluateHere)
	return n
}

// Admit returns an error if the cluster requires fleets to be declared and this one is not. The
// temporary fleet of an agent test needs no record, but accepts tasks only during the test.
func (n *Rules) Admit(ctx context.Context, name string) *api.Error {
	if fleet.ForAgentTest(name) && !n.eligibility.IsTestFleet(name) {
		return problem.Invalid("the fleet name " + name + " is reserved for an agent test, and none is running there").WithHint("use another fleet")
	}
	if owner, agent := n.Fleets.Owner(name); agent != "" { // its tasks get the owner's credentials, but not its rules
		caller := api.CallerOf(ctx)
		takesPart := ops.Unrestricted(&caller) || ops.HasScope(&caller, ops.Operate) || ops.HasScope(&caller, ops.Work) && caller.SpeaksFor(agent)
		if !takesPart || n.Fleets.IsClosed(owner) && !caller.Sees(owner) {
			return problem.Invalid("fleet " + name + " tests an agent of another fleet, whose credentials and budgets it uses").WithHint("use an administrator's token")
		}
	}
	if e := n.Fleets.Admit(ctx, name); e != nil && !n.eligibility.IsTestFleet(name) {
		return e
	}
	return nil
}
