package proxy

// A step that waits inside another step may block its task, because the enclosing step can hold a lock. The SDK runs it
// again when its wait is over. Trying it any earlier would repeat its other calls, so the SDK asks first: it repeats the
// refused request below checkPrefix.
//
// Invariants:
//   - A check is never forwarded, counted, charged or declared, and it defers no task.
//   - No credential has the name in checkPrefix, so a node of an earlier release forwards no check either.
//   - A refusal offers a check only if the check can see its cause.

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
	"github.com/quorate/quorate/node/internal/problem"
)

const checkPrefix = Prefix + "~check/"

// checkHeader is checkWaiting in a refusal that offers a check, and has the result of a check.
const (
	checkHeader  = "Quorate-Wait-Check"
	checkWaiting = "waiting"
	checkOver    = "over"
)

// checkableCodes holds the limits whose end a check can see.
var checkableCodes = []string{"budget_spent", "budget_busy", "paused"}

// offerCheck decides whether the response to a refused call has checkHeader.
func (c *call) offerCheck(refusal *api.Error) {
	c.offersCheck = c.waitsFor == waitForApproval || slices.Contains(checkableCodes, refusal.Code)
}

// serveCheck tells the caller whether a budget, a pause or an approval would still refuse its request.
func (n *Proxy) serveCheck(w http.ResponseWriter, r *http.Request) error {
	r = r.Clone(r.Context())
	r.URL.RawPath = Prefix + strings.TrimPrefix(r.URL.EscapedPath(), checkPrefix)
	r.URL.Path = Prefix + strings.TrimPrefix(r.URL.Path, checkPrefix)
	c, err := n.newCall(r)
	if err != nil {
		return err
	}
	defer c.held.close()
	waits, err := n.stillWaits(c, r)
	if err != nil && !slices.Contains(checkableCodes, problem.From(err).Code) {
		return err
	}
	w.Header().Set(checkHeader, checkOver)
	if waits || err != nil {
		w.Header().Set(checkHeader, checkWaiting)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// stillWaits returns a limit's refusal, or reports whether the call awaits an approval.
func (n *Proxy) stillWaits(c *call, r *http.Request) (waits bool, err error) {
	if c.of.IsMCP() {
		if r, err = c.readCheckedMessage(r); err != nil {
			return false, err
		}
	}
	ctx := r.Context()
	if err = n.checkRequest(c, r); err != nil {
		return false, err
	}
	if err = n.identify(ctx, c); err != nil {
		return false, err
	}
	if err = c.openCredential(); err != nil {
		return false, err
	}
	if c.tool != nil {
		if err = n.findCreator(ctx, c); err != nil {
			return false, err
		}
	}
	if err = n.readQuote(c, r); err != nil {
		return false, err
	}
	if err = n.budgets.Check(ctx, n.budgetRequest(r, c)); err != nil || c.tool == nil {
		return false, err
	}
	return c.tool.awaitsApproval(ctx)
}

// readCheckedMessage classifies an MCP request as serveMCP does.
func (c *call) readCheckedMessage(r *http.Request) (*http.Request, error) {
	c.message = new(mcpwire.Message)
	body, err := c.readMessage(r)
	if err != nil {
		return nil, err
	}
	if c.classify(body, r.Header) != nil {
		return nil, problem.Invalid("the body of a check must be the MCP request that was refused")
	}
	return c.withOwnAgents(r)
}

// awaitsApproval reports whether the latest action of the call's series is undecided. It returns the refusal of a pause.
func (t *toolCall) awaitsApproval(ctx context.Context) (bool, error) {
	n := t.call.n
	ctx = t.withCreators(ctx)
	action := t.action(ctx)
	ctx, err := t.markAction(ctx, &action)
	if err != nil {
		return false, err
	}
	_, refusal := n.tasks.ApprovalsFor(ctx, &action)
	if refusal != nil && (refusal.Code == "paused" || refusal.Retry != api.RetryNo) { // the call must learn of any other
		return false, refusal
	}
	key, err := n.deriveKey(ctx, "tool calls")
	if err != nil {
		return false, err
	}
	latest, err := n.tasks.Tasks(ctx, api.TaskFilter{FleetID: action.FleetID, SessionID: t.series(ctx, key, &action), Last: 1, Brief: true})
	if err != nil || len(latest.Tasks) == 0 {
		return false, err
	}
	state, _ := ledger.ParseState(latest.Tasks[0].State) // a node has rendered it
	return state == ledger.StateAwaitingApproval, nil
}
