package credential

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// repriceDays is the age up to which a new price replaces the fallback price. It covers a monthly budget.
const repriceDays = 31

// CorrectCosts replaces the cost of one day's calls to a model and its dated versions, in the costs and the budgets.
func (n *Credentials) CorrectCosts(ctx context.Context, in api.CostCorrection) (out api.CorrectedCosts, err error) {
	switch {
	case in.Credential == "" || strings.TrimSpace(in.Reason) == "" || len(in.Reason) > maxReasonBytes:
		return out, problem.BadParameter.Errorf("a correction needs a credential, and a reason of 1 to %d bytes", maxReasonBytes)
	case in.Money != nil && !(*in.Money >= 0 && *in.Money <= maxMoney):
		return out, problem.BadParameter.Errorf("money is %g; it must be 0 to %.0f", *in.Money, maxMoney)
	}
	if e := spec.CheckNames("credential and model", in.Credential, in.Model); e != nil {
		return out, e
	}
	in.Day = cmp.Or(in.Day, spec.TimeOf(n.LedgerMillis()).UTC().Format(time.DateOnly))
	day, err := parseDay("day", in.Day)
	if err != nil {
		return out, err
	}
	if err := n.RequireFormat(ctx, ledger.Format5, "corrections of costs"); err != nil {
		return out, err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return out, err
	}
	parts, err := n.planCorrection(ctx, day, &in)
	if err != nil {
		return out, err
	}
	var before, after uint64
	for _, part := range parts {
		if err := n.CommitControl(ctx, &part.Command, problem.RefusedChange); err != nil {
			return api.CorrectedCosts{}, err
		}
		out.Models = slices.Compact(append(out.Models, part.Command.Model))
		out.Calls += part.Before.Calls
		before += part.Before.Nano
		after += part.AfterNano
	}
	n.Propagate(ctx)
	out.Before, out.After = exactMoney(before), exactMoney(after)
	return out, nil
}

// planCorrection returns at least one command, or an error.
func (n *Credentials) planCorrection(ctx context.Context, day uint32, in *api.CostCorrection) ([]control.CorrectionPart, error) {
	view := n.costView()
	rows, _, err := view.Page(control.CostQuery{By: control.CostByModel, Credential: in.Credential, FromDay: day, BeforeDay: day + 1}, nil, control.MaxCostRows)
	if err != nil {
		return nil, problem.Internal(err)
	}
	var corrections []control.CostCorrect
	var total uint64
	for _, row := range rows {
		if !metering.IsVersionOf(row.Model, in.Model) {
			continue
		}
		price := n.priceOn(day, in.Credential, row.Model)
		c := control.CostCorrect{Day: day, Credential: in.Credential, Model: row.Model, Basis: control.CorrectToPrice, Price: tokenPrice(price),
			By: api.CallerOf(ctx).Name, Reason: spec.SanitizeText(in.Reason)}
		if in.Money != nil {
			c.Basis = control.CorrectToTotal
			total = uint64(math.Round(*in.Money * nano))
		} else if price.Source == metering.FromFallback {
			return nil, problem.BadParameter.Errorf("credential %s has no price for model %q", in.Credential, row.Model).
				WithHint("state the amount with --money, or %s", PriceRemedy(in.Credential))
		}
		corrections = append(corrections, c)
	}
	parts, err := view.PlanCorrection(total, corrections...)
	if err != nil {
		return nil, problem.Internal(err)
	}
	if len(parts) == 0 {
		return nil, problem.ChargeNotFound.Errorf("credential %s has no costs for model %q on %s", in.Credential, in.Model, in.Day).
			WithHint("quorate budget costs --by day,credential,model lists the rows")
	}
	return parts, nil
}

func (n *Credentials) costView() (view *control.CostView) {
	n.Control.View(func(c *control.Control) { view = c.Costs() })
	return view
}

// priceOn returns the price that a credential's current settings give a model on a day.
func (n *Credentials) priceOn(day uint32, credential, model string) *metering.Price {
	if x, ok := n.Known(credential); ok {
		return x.Pricing.Resolve(model, int64(day)*daySeconds*1000)
	}
	return metering.Fallback()
}

func tokenPrice(p *metering.Price) control.TokenPrice {
	return control.TokenPrice{In: uint64(p.Rates[0].In), Out: uint64(p.Rates[0].Out)}
}

// reprice corrects recent calls at the fallback price whose model now has a price. An empty name selects all
// credentials. repriceLateCalls repeats a failed correction.
func (n *Credentials) reprice(ctx context.Context, name string) {
	if n.FormatOf(spec.ControlShard) < ledger.Format5 {
		return
	}
	q := control.CostQuery{By: control.CostByDay, Credential: name}
	rows, _ := n.fallbackRows(q, repriceDays) // checkUnpriced reports a failure
	for _, r := range rows {
		x, known := n.Known(r.Credential)
		price := n.priceOn(r.Day, r.Credential, r.Model)
		if !known || price.Source == metering.FromFallback {
			continue
		}
		c := control.CostCorrect{Day: r.Day, Credential: r.Credential, Model: r.Model, Fleet: r.Fleet, Price: tokenPrice(price),
			Fallback: tokenPrice(metering.Fallback()), By: x.By, Reason: "the model has a price now"}
		if x.FleetManaged && x.Fleet != r.Fleet { // another fleet may have used the name earlier
			continue
		}
		parts, _ := n.costView().PlanCorrection(0, c) // like a failed command, this is repeated
		for _, part := range parts {
			if part.Before.UnpricedCalls > 0 {
				n.Do(ctx, spec.ControlShard, []ledger.Command{&part.Command})
			}
		}
	}
}

// repriceLateCalls corrects the calls that were recorded after their model got its price. The control shard's leader
// searches at doubling intervals after each change of the credentials.
func (n *Credentials) repriceLateCalls() {
	var searched *map[string]*Parsed
	var ticks uint64
	n.Every(time.Second, func() {
		leader, _ := n.Leaders.Of(spec.ControlShard)
		if all := n.all.Load(); all != searched || leader != n.ID.RaftID {
			searched = all
			ticks = 0
			return
		}
		ticks++
		if len(*searched) > 0 && ticks&(ticks-1) == 0 {
			n.reprice(n.Ctx, "")
		}
	})
}
