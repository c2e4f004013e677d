package credential

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const maxReasonBytes = 256

// Charges returns the adjustable charges that the caller may see, newest first.
func (n *Credentials) Charges(ctx context.Context) (api.ChargeList, error) {
	list, caller := api.ChargeList{Charges: []api.Charge{}}, api.CallerOf(ctx)
	if err := n.AwaitControl(ctx); err != nil {
		return list, err
	}
	var stored []*control.Charge
	n.Control.View(func(c *control.Control) { stored = c.Charges() })
	for _, x := range slices.Backward(stored) {
		if !caller.Sees(x.Call.Fleet) || fleet.HiddenPurge(n.Router, &caller, x.Call.Fleet).OwnsCall(x.Call.Millis) {
			continue
		}
		c := &x.Call
		v := api.Charge{ID: strconv.FormatUint(x.ID, 10), State: "settled", At: spec.TimeOf(c.Millis), Credential: c.Credential, Model: c.Model,
			FleetID: c.Fleet, AgentID: c.Agent, Customer: c.Customer, TokensIn: c.In, TokensOut: c.Out, Money: float64(c.Nano) / nano}
		if x.Pending != "" {
			v.State = "pending"
		} else if c.Estimated {
			v.State = "estimated"
		}
		if !c.Task.IsZero() {
			v.TaskID = c.Task.String()
		}
		list.Charges = append(list.Charges, v)
	}
	return list, nil
}

// AdjustCharge replaces the amounts of a charge in the costs and in its budgets.
func (n *Credentials) AdjustCharge(ctx context.Context, r ops.ByID[api.ChargeAdjustment]) error {
	in := &r.Body
	if in.Money == nil && in.TokensIn == nil && in.TokensOut == nil || strings.TrimSpace(in.Reason) == "" || len(in.Reason) > maxReasonBytes {
		return problem.BadParameter.Errorf("an adjustment needs money, tokens_in or tokens_out, and a reason of 1 to %d bytes", maxReasonBytes)
	}
	if err := n.RequireFormat(ctx, ledger.Format4, "adjustments of charges"); err != nil {
		return err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return err
	}
	id, _ := strconv.ParseUint(r.ID, 10, 64) // an invalid ID matches no charge
	var x control.Charge
	n.Control.View(func(c *control.Control) { x, _ = c.Charge(id) })
	old, caller, missing := &x.Call, api.CallerOf(ctx), problem.ChargeNotFound.Errorf("there is no adjustable charge %.40q", r.ID)
	if x.ID == 0 || !caller.Sees(old.Fleet) {
		return missing
	}
	c := &control.ChargeAdjust{ID: id, Model: old.Model, In: *cmp.Or(in.TokensIn, &old.In), Out: *cmp.Or(in.TokensOut, &old.Out), Nano: old.Nano,
		Estimated: old.Estimated, Unpriced: old.Unpriced, By: caller.Name, Reason: spec.SanitizeText(in.Reason)}
	if max(c.In, c.Out) > maxLimit || in.Money != nil && !(*in.Money >= 0 && *in.Money <= maxMoney) {
		return problem.BadParameter.Errorf("an amount is out of range: tokens must be 0 to %d, and money 0 to %.0f", uint64(maxLimit), maxMoney)
	}
	if in.Money != nil {
		c.Nano, c.Estimated, c.Unpriced = uint64(math.Round(*in.Money*nano)), false, false
	}
	err := n.CommitControl(ctx, c, problem.RefusedOr(missing))
	if err == nil {
		n.Propagate(ctx)
	}
	return err
}
