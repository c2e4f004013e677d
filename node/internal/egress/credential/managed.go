package credential

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// visible reports whether a caller may see a credential or budget of the given fleet. One without a
// fleet is cluster-wide, so a fleet's token does not see it.
func visible(c *api.Caller, fleet string) bool {
	if fleet == "" {
		return c.Fleet == ""
	}
	return c.Sees(fleet)
}

// managed wraps the command that changes a fleet-managed object.
func (n *Credentials) managed(ctx context.Context, fleet string, c ledger.Command) (ledger.Command, error) {
	err := n.RequireFormat(ctx, ledger.Format3, "credentials and budgets that a fleet manages")
	return &control.FleetManaged{Fleet: fleet, ByFleet: api.CallerOf(ctx).Fleet != "", Change: c.Append(nil)}, err
}

// admit rejects an undeclared fleet if the cluster requires declarations.
func (n *Credentials) admit(ctx context.Context, fleet string) error {
	if fleet != "" {
		if e := n.fleets.Admit(ctx, fleet); e != nil {
			return e
		}
	}
	return nil
}

// budgetWarning returns why a budget matches no calls, or "". It does not reveal another fleet's credentials.
func (n *Credentials) budgetWarning(b *control.Budget) string {
	x, known := n.Known(b.Credential)
	switch {
	case b.Credential == "" || known && (x.Fleet == "" || b.Fleet == "" || x.Fleet == b.Fleet):
		return ""
	case b.Fleet != "":
		return fmt.Sprintf("fleet %s has no credential %q, so budget %s limits nothing until it is stored", b.Fleet, b.Credential, b.Name)
	}
	return fmt.Sprintf("there is no credential %q, so budget %s limits nothing until it is stored", b.Credential, b.Name)
}

// checkScopes adds health warnings for budgets that match no calls, and for credentials that shared
// agents can use by claiming a declared fleet.
func (n *Credentials) checkScopes(add route.AddCheck) {
	for _, b := range n.Budgets() {
		if warning := n.budgetWarning(b); warning != "" {
			add.About(route.Subject{Object: b.Name})(route.LayerCommunication, "credential of budget", route.CheckWarn, "store the credential, or store the budget again with the right name and all of its limits; see quorate budget set --help", "%s", warning)
		}
	}
	var names []string
	for _, x := range *n.all.Load() {
		if f := n.fleets.Of(x.Fleet); f != nil && !f.Closed && x.Registered {
			names = append(names, x.Name)
		}
	}
	if slices.Sort(names); len(names) > 0 {
		add(route.LayerCommunication, "credentials of open fleets", route.CheckWarn, "give the agents tokens of their fleet, then run quorate fleet close FLEET",
			"any agent token without a fleet can use these credentials by registering in their fleet: %s", strings.Join(names, ", "))
	}
}
