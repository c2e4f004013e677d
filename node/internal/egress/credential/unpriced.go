package credential

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
)

// Limits on reporting unpriced models.
const (
	maxUnpricedNamed = 8  // in a warning
	maxUnpricedKept  = 64 // per credential
)

// unpricedCalls lists the credentials, models and fleets of recent calls that were charged the fallback price.
type unpricedCalls []control.CostKey

// unpriced returns the calls of today and yesterday that the caller may see, and whose model still has no price.
func (n *Credentials) unpriced(ctx context.Context) (list unpricedCalls, err error) {
	caller, now := api.CallerOf(ctx), n.LedgerMillis()
	rows, err := n.fallbackRows(control.CostQuery{DefaultFleet: api.DefaultFleet, OmitPurged: !fleet.SeesPurged(&caller)}, 1)
	for _, r := range rows {
		if x, ok := n.Known(r.Credential); ok && caller.Sees(r.Fleet) && x.Pricing.Resolve(r.Model, now).Source == metering.FromFallback {
			list = append(list, r)
		}
	}
	return list, err
}

// fallbackRows returns the groups with calls at the fallback price, of today and the given number of earlier days.
func (n *Credentials) fallbackRows(q control.CostQuery, days int64) (list []control.CostKey, err error) {
	var costs *control.CostView
	n.Control.View(func(c *control.Control) { costs = c.Costs() })
	q.By |= control.CostByCredential | control.CostByModel | control.CostByFleet
	q.FromDay = uint32(max(n.LedgerMillis()/1000/daySeconds-days, 0))
	for after := (*control.CostKey)(nil); ; {
		rows, more, err := costs.Page(q, after, 1<<15)
		if err != nil {
			return nil, problem.Internal(err)
		}
		for _, r := range rows {
			if r.UnpricedCalls > 0 {
				list = append(list, r.CostKey)
			}
		}
		if !more {
			return list, nil
		}
		after = &rows[len(rows)-1].CostKey
	}
}

// models returns the sorted models by credential. An empty filter matches all.
func (list unpricedCalls) models(credential, fleet string) map[string][]string {
	found := map[string][]string{}
	for _, k := range list {
		models := found[k.Credential]
		if cmp.Or(credential, k.Credential) == k.Credential && cmp.Or(fleet, k.Fleet) == k.Fleet && len(models) < maxUnpricedKept {
			if i, seen := slices.BinarySearch(models, k.Model); !seen {
				found[k.Credential] = slices.Insert(models, i, k.Model)
			}
		}
	}
	return found
}

// describeUnpriced names a credential's unpriced models.
func describeUnpriced(credential string, models []string) string {
	var names []string
	for _, model := range models[:min(len(models), maxUnpricedNamed)] {
		names = append(names, fmt.Sprintf("%q", model))
	}
	if len(models) > len(names) {
		names = append(names, "others")
	}
	return fmt.Sprintf("credential %s has no price for %s, and charges %s", credential, strings.Join(names, ", "), FallbackPrice)
}

// reportUnpriced adds the unpriced models to listed credentials.
func (n *Credentials) reportUnpriced(ctx context.Context, list []api.Credential) error {
	calls, err := n.unpriced(ctx)
	models := calls.models("", "")
	for i := range list {
		x := &list[i]
		if x.UnpricedModels = models[x.Name]; len(x.UnpricedModels) > 0 {
			x.PriceWarning = describeUnpriced(x.Name, x.UnpricedModels) + "; " + PriceRemedy(x.Name)
		}
	}
	return err
}

// priceProblems returns why a money budget does not count real prices, and the remedy. Both are empty if it does.
func (n *Credentials) priceProblems(b *api.Budget, calls unpricedCalls) (why, remedy string) {
	if b.Money == 0 && b.MonthMoney == 0 && b.TaskMoney == 0 {
		return "", ""
	}
	models := calls.models(b.Credential, b.FleetID)
	if len(models) > 0 {
		names := slices.Sorted(maps.Keys(models))
		var each []string
		for _, name := range names[:min(len(names), maxUnpricedNamed)] {
			each = append(each, describeUnpriced(name, models[name]))
		}
		return strings.Join(each, "; "), PriceRemedy(names[0])
	}
	switch x, ok := n.Known(b.Credential); {
	case !ok || x.Fleet != "" && b.FleetID != "" && x.Fleet != b.FleetID:
	case modelAPIOf(x.Credential) == metering.NoAPI:
		return fmt.Sprintf("credential %s is not a model API, so its calls cost nothing", x.Name), "limit its calls with --calls, or change its --model-api"
	case !x.Pricing.Any():
		return fmt.Sprintf("credential %s has no prices, so its models are unpriced and are charged %s", x.Name, FallbackPrice), PriceRemedy(x.Name)
	}
	return "", ""
}

// warnUnpriced sets the warning of each money budget that has unpriced models, unless it has another warning.
func (n *Credentials) warnUnpriced(ctx context.Context, list []api.Budget) error {
	calls, err := n.unpriced(ctx)
	for i := range list {
		if why, remedy := n.priceProblems(&list[i], calls); why != "" && list[i].Warning == "" {
			list[i].Warning = why + "; " + remedy
		}
	}
	return err
}

// checkUnpriced adds a health warning for each money budget that has unpriced models.
func (n *Credentials) checkUnpriced(ctx context.Context, add route.AddCheck) {
	budgets := n.Budgets()
	if len(budgets) == 0 {
		return
	}
	calls, err := n.unpriced(ctx)
	if err != nil {
		add(route.LayerCommunication, "unpriced models", route.CheckWarn, "check the node's disk", "the recorded costs cannot be read: %v", err)
	}
	for _, b := range budgets {
		v := budgetToAPI(b, false)
		if why, remedy := n.priceProblems(&v, calls); why != "" {
			add.About(route.Subject{Object: b.Name})(route.LayerCommunication, "unpriced models of budget", route.CheckWarn, remedy, "%s", why)
		}
	}
}

// RecallCharged sets x.Pricing.Charged if x declares no API, and any node has charged it in the last month.
func (n *Credentials) RecallCharged(x *Parsed) {
	now := n.LedgerMillis() / 1000
	if len(n.Budgets()) == 0 || x.recalled.Load() == now || x.Pricing.Charged.Load() || modelAPIOf(x.Credential) != "" {
		return
	}
	defer x.recalled.Store(now)
	var costs *control.CostView
	n.Control.View(func(c *control.Control) { costs = c.Costs() })
	from := max(now/daySeconds-31, x.recalled.Load()/daySeconds-1, 0)
	total, _ := costs.Total(control.CostQuery{Credential: x.Name, FromDay: uint32(from)}) // checkUnpriced reports a failure
	x.Pricing.Charged.CompareAndSwap(false, total.Calls > 0)
}

// minEstimatedCalls keeps a few interrupted calls from causing a warning.
const minEstimatedCalls = 10

// checkMetering adds a health warning for each credential whose calls of today may not be charged correctly.
func (n *Credentials) checkMetering(add route.AddCheck) {
	var costs *control.CostView
	n.Control.View(func(c *control.Control) { costs = c.Costs() })
	q := control.CostQuery{By: control.CostByCredential, FromDay: uint32(n.LedgerMillis() / 1000 / daySeconds), DefaultFleet: api.DefaultFleet}
	rows, _, _ := costs.Page(q, nil, control.MaxCredentials) // checkUnpriced reports a failure
	for _, r := range rows {
		switch x, ok := n.Known(r.Credential); {
		case !ok || modelAPIOf(x.Credential) == metering.NoAPI:
		case modelAPIOf(x.Credential) == "":
			add.About(route.Subject{Object: x.Name})(route.LayerCommunication, "metering of credential", route.CheckWarn, "run quorate credential put "+x.Name+" --keep --model-api API",
				"it calls models but declares no API, so calls to unknown endpoints can pass a budget")
		case r.EstimatedCalls >= minEstimatedCalls && r.EstimatedCalls > r.Calls/2:
			add.About(route.Subject{Object: x.Name})(route.LayerCommunication, "metering of credential", route.CheckWarn, "add the prices of its tiers and tools, or use a gateway that states its cost; see quorate help prices",
				"%d of today's %d charges are estimates", r.EstimatedCalls, r.Calls)
		}
	}
}
