package report

import (
	"cmp"
	"fmt"
	"html"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
)

// rowV1 is a row of a report of version 1, which earlier releases wrote. Verify renders it again and compares
// the text, so the wording must not change.
type rowV1 struct {
	at                 time.Time
	what, fleet, class string
	ruling, packs      []string
	refused            bool
	approved           []string
	outcome            string
	lacks              []string
	records            []string
	id                 string
}

func (a *action) rowV1() rowV1 {
	x := rowV1{id: a.id.String(), at: time.UnixMilli(a.records[0].TimeMillis).UTC()}
	var state ledger.State
	needsApproval, ruled, begun := false, false, false
	for _, r := range a.records {
		x.records = append(x.records, fmt.Sprintf("%d/%d", r.Shard, r.Seq))
		x.what, x.fleet, x.class = cmp.Or(x.what, r.Capability), cmp.Or(x.fleet, r.Fleet), cmp.Or(x.class, r.Classification)
		if r.To != 0 {
			state = r.To
		}
		begun = begun || r.From == 0 && r.To != 0
		needsApproval = needsApproval || r.To == ledger.StateAwaitingApproval
		switch r.Verb {
		case ledger.VerbCompliance:
			ruled, x.refused = true, x.refused || r.Code != ledger.OK
			x.ruling = append(x.ruling, r.Detail)
			for p := range strings.SplitSeq(r.Pack, ",") {
				if !slices.Contains(x.packs, p) {
					x.packs = append(x.packs, p)
				}
			}
		case ledger.VerbApprove, ledger.VerbReject, ledger.VerbResolve:
			decision := map[string]string{ledger.VerbApprove: "", ledger.VerbReject: "rejected by ", ledger.VerbResolve: "settled by "}[r.Verb] + cmp.Or(r.Approver, r.Actor)
			if why := cmp.Or(r.Evidence, r.Detail); why != "" {
				decision += ": " + why
			}
			x.approved = append(x.approved, decision)
		}
	}
	x.outcome = state.String()
	lack := func(is bool, what string) {
		if is {
			x.lacks = append(x.lacks, what)
		}
	}
	switch {
	case x.refused && !begun:
		x.outcome = "refused"
	case !begun:
		x.outcome = "not asked for"
		lack(true, "the rules were asked, and nothing was done")
	default:
		lack(!ruled, "no rule pack was asked")
		lack(needsApproval && len(x.approved) == 0 && !state.Terminal(), "somebody’s approval")
		lack(state == ledger.StateUnknown, "nobody knows whether it happened")
		lack(!state.Terminal() && state != ledger.StateUnknown, "it has not ended")
		lack(x.class == "", "a data classification")
	}
	return x
}

// html renders the row's cells.
func (x *rowV1) html() string {
	var b strings.Builder
	cell := func(parts ...string) {
		b.WriteString("<td>")
		for i, s := range parts {
			if i > 0 {
				b.WriteString("<br>")
			}
			b.WriteString(html.EscapeString(printable(s)))
		}
	}
	cell(x.at.Format("2006-01-02 15:04:05"))
	cell(x.what, strings.TrimSuffix(x.fleet+", "+x.class, ", "))
	cell(append(slices.Clone(x.ruling), strings.Join(x.packs, ", "))...)
	cell(x.approved...)
	cell(x.outcome)
	cell(x.lacks...)
	cell(x.id, strings.Join(x.records, " "))
	return b.String()
}
