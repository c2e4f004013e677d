package report

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
)

// jsonEnd ends a JSON report. The seal is inserted before it.
const jsonEnd = "\n}\n"

// evidenceItem is a row with the members that Works With Agents clients read. They describe its first decision.
type evidenceItem struct {
	Type string `json:"type"`
	*row
	Decision string `json:"decision"`
	RulePack string `json:"rule_pack"`
	Shard    uint32 `json:"shard"`
	Seq      uint64 `json:"seq"`
	Hash     string `json:"hash"`
	Proof    string `json:"proof"`
}

// appendJSON adds the row that has just been counted to a list.
func (d *document) appendJSON(into *rowFile, r *row, a *action) error {
	var item any = r
	if d.c.Format == Evidence {
		if into.rows > MaxEvidence {
			return nil
		}
		i := max(slices.IndexFunc(a.records, func(r *ledger.Record) bool { return r.Verb == ledger.VerbCompliance }), 0)
		x, hash := a.records[i], ledger.LeafHash(a.bodies[i])
		e := evidenceItem{Type: "audit_log", row: r, Shard: x.Shard, Seq: x.Seq, Hash: hex.EncodeToString(hash[:]), Proof: fmt.Sprintf("/v1/audit/proof?shard=%d&seq=%d", x.Shard, x.Seq)}
		if x.Verb == ledger.VerbCompliance {
			e.Decision, e.RulePack = x.Detail, x.Pack
		}
		item = e
	}
	b, err := json.Marshal(item)
	if err == nil {
		_, err = fmt.Fprintf(into, "%s\n%s", map[bool]string{true: ","}[into.rows > 1], b)
	}
	return err
}

// writeJSON writes the report as JSON.
func (d *document) writeJSON(out io.Writer) error {
	e := &errWriter{w: out}
	member := func(name string, v any) {
		b, err := json.Marshal(v)
		if e.err == nil {
			e.err = err
		}
		e.printf(",\n%q:%s", name, b)
	}
	s, actions := &d.sum, "actions"
	e.printf(`{"generator":%q`, d.generator())
	if d.c.Format == Evidence {
		actions = "evidence"
		says := fmt.Sprintf("%d actions in %s were checked against %s; %d were rejected. %s ran in %s without a pack.", s.Actions, d.c.From.UTC().Format("2006-01"), d.title, s.Refused,
			plural(s.Unchecked, "action"), plural(s.Gaps, "period"))
		truncated := max(d.ruled.rows, d.unchecked.rows) > MaxEvidence
		if truncated {
			says += " The list is truncated; run quorate compliance report for all decisions."
		}
		member("report", says)
		member("ready_for_submission", s.Actions > 0 && !truncated && d.unchecked.rows == 0 && d.weakened == 0 && d.complete())
	} else {
		member("report", strings.Join(d.totals(), ", "))
	}
	member("title", d.title)
	member(headerMember, d.header())
	member("totals", map[string]any{"records": s.Records, "actions": s.Actions, "refused": s.Refused, "decided_by_people": s.Approved, "with_findings": s.Lacks,
		"rule_changes": s.Changes, "periods_without_pack": s.Gaps, "actions_without_pack": s.Unchecked})
	member("caveats", d.caveats())
	member("periods_without_pack", d.gaps)
	member("rule_changes", append([]change{}, d.history.changes...))
	member("evidence_required", d.requirements())
	member("checkpoint", string(d.c.Checkpoint))
	e.printf(",\n%q:[", actions)
	e.copy(d.ruled)
	e.printf("],\n\"actions_without_pack\":[")
	e.copy(d.unchecked)
	e.printf("]%s", jsonEnd)
	return e.err
}
