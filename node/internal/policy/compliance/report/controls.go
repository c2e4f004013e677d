package report

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/pattern"
)

// maxValueBytes limits the old and new values in one report. Later changes are listed without them.
const maxValueBytes = 32 << 20

var (
	// accessVerbs change objects that can name any fleet's agents and services, unless they belong to one fleet.
	accessVerbs = []string{ledger.VerbTokenPut, ledger.VerbTokenRemove, ledger.VerbCredentialPut, ledger.VerbCredentialRemove,
		ledger.VerbBudgetPut, ledger.VerbBudgetRemove, ledger.VerbBudgetOverride, ledger.VerbOutletPut, ledger.VerbOutletRemove, ledger.VerbAgentPermit}
	policyVerbs = []string{ledger.VerbFleetRetention, ledger.VerbFleetAutonomy, ledger.VerbFleetRequirements, ledger.VerbFleetReservations}
	// movingVerbs can give an existing object another fleet.
	movingVerbs = []string{ledger.VerbGatePut, ledger.VerbCredentialPut, ledger.VerbBudgetPut, ledger.VerbOutletPut}
)

// changesControl reports whether a record changes a control. Before ledger format 4, records have no Object.
func changesControl(r *ledger.Record) bool {
	switch r.Verb {
	case ledger.VerbResourcePut, ledger.VerbResourceDelete:
		return control.ResourceID{Kind: ledger.ResourceKindInDetail(r.Detail)}.Object().Kind() != ""
	case ledger.VerbOutletPut, ledger.VerbOutletRemove:
		return control.ObjectOf(&control.OutletRemove{Name: r.Detail}).Kind() != ""
	}
	return r.Object != "" || slices.Contains(accessVerbs, r.Verb) || slices.Contains(policyVerbs, r.Verb)
}

// movedAway reports whether an object of another fleet concerned the report before a change.
func (h *history) movedAway(r *ledger.Record) bool {
	var old struct {
		Fleet string `json:"fleet_id"`
	}
	return slices.Contains(movingVerbs, r.Verb) && json.Unmarshal([]byte(r.Old), &old) == nil && h.affects(old.Fleet)
}

// describe adds the token, the object and its values to a change, as far as the reader may see them.
func (h *history) describe(x *change, r *ledger.Record) {
	event := " changed"
	if r.Old == "" {
		event = " created"
	} else if r.New == "" {
		event = " deleted"
	}
	x.Token, x.Object = r.Token, r.Object
	switch {
	case h.sees != nil && (r.Fleet == "" || pattern.Has(r.Fleet)) && slices.Contains(accessVerbs, r.Verb):
		x.Text, x.Object, x.Omitted = r.Verb, "", "Visible only to auditors of all fleets"
	case r.Object == "":
		x.Text, x.Omitted = cmp.Or(x.Text, strings.TrimSpace(r.Verb+" "+r.Agent)+": "+r.Detail), "Not recorded"
	case h.sees != nil && !h.affects(r.Fleet):
		x.Omitted = "Moved to another fleet"
	case h.valueBytes >= maxValueBytes:
		x.Omitted = "The report is too large; see the record"
	default:
		x.Old, x.New = r.Old, r.New
	}
	x.Text = cmp.Or(x.Text, r.Object+event)
}
