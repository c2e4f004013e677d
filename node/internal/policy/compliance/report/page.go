package report

import (
	"cmp"
	"fmt"
	"html"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// rowVerbs lists the verbs of the records that contribute to a row. Records that create or finish a
// task also contribute.
var rowVerbs = []string{ledger.VerbCompliance, ledger.VerbApprove, ledger.VerbReject, ledger.VerbHold, ledger.VerbResolve}

func belongsInRow(r *ledger.Record) bool {
	return slices.Contains(rowVerbs, r.Verb) || r.From == 0 && r.To != 0 || r.To != r.From && (r.To.Terminal() || r.To == ledger.StateUnknown)
}

// row summarizes an action's records. Verify renders each row again and compares the text, so the wording
// must not change: saved reports would fail verification, and earlier releases would reject new reports.
type row struct {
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

func (a *action) row() row {
	x := row{id: a.id.String(), at: time.UnixMilli(a.records[0].TimeMillis).UTC()}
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
func (x *row) html() string {
	var b strings.Builder
	cell := func(parts ...string) {
		b.WriteString("<td>")
		for i, s := range parts {
			if i > 0 {
				b.WriteString("<br>")
			}
			b.WriteString(text(s))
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

// text escapes untrusted text for HTML and replaces control characters.
func text(s string) string {
	return html.EscapeString(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069 { // the two ranges are bidirectional controls
			return unicode.ReplacementChar
		}
		return r
	}, s))
}

// A row is one line: rowStart, the proofs, rowMiddle, then the cells.
const (
	rowStart  = `<tr data-proof="`
	rowMiddle = `">`
)

// signedStart and signedEnd enclose the signed checkpoint. pageEnd follows the last row.
const (
	signedStart = `<pre id="checkpoint">`
	signedEnd   = `</pre>`
	pageEnd     = `</tbody>`
)

// generator identifies the page format for Verify.
const generator = `<meta name="generator" content="quorate compliance report 1">`

const style = `<style>:root{color-scheme:light dark;--soft:#5b6b66;--line:#cfd8d5}@media(prefers-color-scheme:dark){:root{--soft:#9fb0aa;--line:#33413d}}
body{font:15px/1.5 system-ui,sans-serif;margin:2rem auto;max-width:100rem;padding:0 1.5rem}h1{font-size:1.6rem;font-weight:500;margin:0}h2{font-size:1.1rem;margin:2rem 0 .5rem}
p{max-width:46rem;margin:.5rem 0}table{border-collapse:collapse;width:100%;font-size:.85rem}th,td{text-align:left;vertical-align:top;padding:.4rem .8rem .4rem 0;border-bottom:1px solid var(--line);overflow-wrap:anywhere}
th{white-space:nowrap;position:sticky;top:0;background:Canvas}td:last-child,pre{font:.75rem/1.5 ui-monospace,monospace;color:var(--soft)}td:nth-child(6){font-weight:600}pre{overflow:auto}dt{font-weight:600}dd{margin:0 0 .5rem}
.wide{overflow-x:auto}body{display:flex;flex-direction:column}.check{order:1;min-width:0}@media print{th{position:static}}</style>`

// page writes the HTML document that contains the rows.
func (c *Config) page(out io.Writer, rows io.Reader, sum *Summary) error {
	about := cmp.Or(c.Regulation, "All rule packs")
	when := c.From.Format("2 January 2006") + " to " + c.To.Add(-time.Second).Format("2 January 2006")
	fleet := "all fleets"
	if c.Fleet != "" {
		fleet = "fleet " + c.Fleet
	}
	e := &errWriter{w: out}
	e.printf("<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">%s<meta name=\"viewport\" content=\"width=device-width\"><title>%s, %s</title>%s</head><body>\n", generator, text(about), when, style)
	e.printf("<h1>%s: %s in scope, %d refused, %d decided by people, %d with missing evidence.</h1>\n", text(about), plural(sum.Actions, "action"), sum.Refused, sum.Approved, sum.Lacks)
	e.printf("<p>%s, %s. Generated from an audit log of %s, each hashed and checked against the signed checkpoint below. This report records decisions; it is not legal advice or a certification.</p>\n", when, text(fleet), plural(int(sum.Records), "record"))
	if c.partial {
		e.printf("<p>The export had only this fleet’s records, and the hashes of all others. Only an export of the whole log proves that no action is missing.</p>\n")
	}
	c.required(e)
	e.printf("<section class=\"check\">\n<h2>Verify this report</h2>\n<p>Each row embeds its audit records and their Merkle proofs for this signed checkpoint. Get the cluster’s public keys from a trusted source, save them as <code>keys</code>, and run <code>quorate ledger verify PAGE --keys keys</code>. Verification works offline.")
	if left := sum.Actions - c.Proofs; left > 0 {
		e.printf(" Proofs are omitted for the last %s. Run <code>quorate ledger prove SHARD/SEQ</code> to prove one record, or raise <code>--proofs</code> to include more.", plural(left, "action"))
	}
	e.printf("</p>\n%s%s%s\n<p>Public keys as reported by the cluster:</p>\n<pre>%s</pre>\n</section>\n", signedStart, html.EscapeString(string(c.Checkpoint)), signedEnd, html.EscapeString(c.Keys))
	e.printf("<h2>Actions</h2>\n<div class=\"wide\"><table><thead><tr><th>Requested (UTC)<th>Action, fleet, data<th>Rule decision<th>Approved by<th>Outcome<th>Missing<th>Task, records</thead><tbody>\n")
	if e.err == nil {
		_, e.err = io.Copy(out, rows)
	}
	e.printf("%s</table></div>\n</body></html>\n", pageEnd)
	return e.err
}

// required lists the evidence that the rules require but the audit log cannot supply.
func (c *Config) required(e *errWriter) {
	var list []string
	for _, p := range c.Packs {
		if !compliance.Covers(p.Name, c.Regulation) && !compliance.Covers(p.Regulation, c.Regulation) {
			continue
		}
		x, err := compliance.Stored(p.Name, []byte(p.Text))
		if err != nil {
			continue // a newer release stored this pack
		}
		for i := range x.Rules {
			for _, w := range x.Rules[i].Required {
				if w.Type != "audit_log" && w.Type != "sign_off" {
					list = append(list, fmt.Sprintf("<dt>%s <dd>%s (%s of %s)\n", text(w.Type), text(w.Description), text(x.Rules[i].ID), text(p.Name)))
				}
			}
		}
	}
	if len(list) > 0 {
		e.printf("<h2>Additional evidence required</h2>\n<p>The rules also require the following evidence, which is not in the audit log.</p>\n<dl>%s</dl>\n", strings.Join(slices.Compact(list), ""))
	}
}

// errWriter is a writer that remembers its first error and then stops writing.
type errWriter struct {
	w   io.Writer
	err error
}

func (e *errWriter) printf(format string, args ...any) {
	if e.err == nil {
		_, e.err = fmt.Fprintf(e.w, format, args...)
	}
}

func plural(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
