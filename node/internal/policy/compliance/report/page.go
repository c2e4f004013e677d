package report

import (
	"cmp"
	_ "embed" // for the style sheet
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
)

// A row is one line: rowStart, the proofs, rowMiddle, then the cells.
const (
	rowStart  = `<tr data-proof="`
	rowMiddle = `">`
)

// signedStart and signedEnd enclose the signed checkpoint. pageEnd is the last line before the seal.
const (
	signedStart = `<pre id="checkpoint">`
	signedEnd   = `</pre>`
	pageEnd     = `</body></html>`
)

// generatorName and a version number identify a report's format.
const (
	generatorName = "quorate compliance report "
	// Version 3 added controls, provenance and losses of history. Version 4 selects actions by the rules that
	// triggered. Version 5 added evidence and mandatory regulations.
	currentVersion = 5
)

func (d *document) generator() string { return fmt.Sprint(generatorName, d.c.version) }

// headerStart starts the line of a page that has its header, in base64.
const headerStart = `<meta name="quorate-report" content="`

// Header describes a report to programs.
type Header struct {
	Sealed bool   `json:"signed"`
	Export string `json:"export,omitempty"` // the file that an unsigned report was built from
	// Regulation is as it was requested, and only in an unsigned report.
	Regulation string    `json:"regulation,omitempty"`
	Fleet      string    `json:"fleet_id,omitempty"`
	From       time.Time `json:"from"`
	To         time.Time `json:"to"`
	Proofs     int       `json:"proofs"`
	Version    int       `json:"version,omitempty"` // since version 3
}

// version returns the version of a report's format. Version 1 has no header.
func (h *Header) version() int {
	if h == nil {
		return 1
	}
	return max(h.Version, 2)
}

func (d *document) header() Header {
	h := Header{Sealed: d.sealed, Export: d.c.Export, Fleet: d.c.Fleet, From: d.c.From.UTC(), To: d.c.To.UTC(), Proofs: d.c.Proofs}
	if !d.sealed {
		h.Regulation = d.c.Regulation
	}
	if d.c.version >= 3 {
		h.Version = d.c.version
	}
	return h
}

//go:embed style.css
var style string

func (d *document) period() string {
	const day = "2 January 2006"
	first, last := d.c.From.UTC().Format(day), d.c.To.UTC().Add(-time.Second).Format(day)
	if first == last {
		return first
	}
	return first + " to " + last
}

// totals returns the sentences that summarize the report. Each starts with a number.
func (d *document) totals() []string {
	s := &d.sum
	return []string{plural(s.Actions, "action") + " in scope", fmt.Sprintf("%d refused", s.Refused), fmt.Sprintf("%d decided by people", s.Approved),
		fmt.Sprintf("%d with findings", s.Lacks), plural(s.Changes, "rule change"), plural(s.Gaps, "period") + " without a pack", plural(s.Unchecked, "action") + " in those periods"}
}

// caveats returns what the report cannot show, and the mandatory regulations that had no pack.
func (d *document) caveats() []string {
	lapses, _ := d.history.lapseCaveats()
	return append(d.omissions(), lapses...)
}

// complete reports whether no caveat concerns the report's regulation.
func (d *document) complete() bool {
	_, lapsed := d.history.lapseCaveats()
	return !lapsed && len(d.omissions()) == 0
}

// omissions returns what the report cannot show.
func (d *document) omissions() []string {
	list := []string{}
	if d.partial {
		list = append(list, "The export has only this fleet's records, and the hashes of all others. It cannot show rules that apply to all fleets, or that no action is missing.")
	}
	if d.archivedUntil >= d.c.From.UnixMilli() {
		gone := "archived"
		if d.c.version >= 3 {
			gone += " or deleted"
		}
		list = append(list, "Some records up to "+stamp(time.UnixMilli(d.archivedUntil))+" UTC are "+gone+". Their actions and rule changes are not in this report.")
	}
	for _, p := range d.lost {
		list = append(list, p.caveat())
	}
	for _, name := range d.history.unreadableRemovals() {
		list = append(list, "Pack "+name+" was removed from a fleet, and its text is not available. Actions that only its rules select may be missing.")
	}
	list = append(list, d.missing.caveats("The required evidence %s is missing for %s.")...)
	return append(list, d.unrecorded.caveats("The audit log does not say whether the required evidence %s was supplied for %s.")...)
}

func stamp(t time.Time) string { return t.UTC().Format(time.DateTime) }

// writePage writes the report as HTML.
func (d *document) writePage(out io.Writer) error {
	e := &errWriter{w: out}
	header, err := json.Marshal(d.header())
	if err != nil {
		return err
	}
	e.printf("<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"generator\" content=\"%s\">\n%s%s\">\n", d.generator(), headerStart, base64.StdEncoding.EncodeToString(header))
	e.printf("%s%s\">\n", summaryStart, html.EscapeString(strings.Join(d.totals(), ", ")))
	e.printf("<meta name=\"viewport\" content=\"width=device-width\"><title>%s, %s</title>\n<style>\n%s</style></head><body>\n", text(d.title), d.period(), strings.ReplaceAll(style, "\r", ""))
	fleet := "all fleets"
	if d.c.Fleet != "" {
		fleet = "fleet " + d.c.Fleet
	} else if d.history.sees != nil {
		fleet = "all fleets that the requester may access"
	}
	e.printf("<h1>Compliance report: %s</h1>\n<p>%s, %s. Times are in UTC. The report reflects %s of cluster <code>%x</code>, up to %s.</p>\n<ul class=\"totals\">",
		text(d.title), d.period(), text(fleet), plural(int(d.records), "audit record"), d.cp.Cluster, stamp(time.UnixMilli(d.cp.TimeMillis)))
	totals := d.totals()
	for i, total := range totals {
		n, rest, _ := strings.Cut(total, " ")
		e.printf("<li%s><strong>%s</strong> %s", map[bool]string{true: ` class="alert"`}[i == len(totals)-1 && n != "0"], n, rest)
	}
	e.printf("</ul>\n")
	for _, caveat := range d.caveats() {
		e.printf("<p class=\"alert\">%s</p>\n", text(caveat))
	}
	d.gapSection(e)
	d.changeSection(e)
	e.printf("<h2>Actions in scope</h2>\n")
	e.actions(d.ruled, "No action was in scope.")
	d.requiredSection(e)
	d.verifySection(e)
	e.printf("%s\n", pageEnd)
	return e.err
}

// summaryStart starts the line of a page that has its totals.
const summaryStart = `<meta name="description" content="`

// Totals returns the totals of a report as text, given its first few kilobytes.
func Totals(start []byte) string {
	for _, before := range []string{summaryStart, `"report":"`} {
		if _, rest, found := strings.Cut(string(start), before); found {
			totals, _, _ := strings.Cut(rest, `"`)
			return printable(totals)
		}
	}
	return ""
}

func fleetName(fleet string) string {
	if fleet == "" || fleet == control.EveryFleet {
		return "all fleets"
	}
	return fleet
}

func (d *document) gapSection(e *errWriter) {
	e.printf("<h2>Periods without a pack</h2>\n")
	if len(d.gaps) == 0 {
		e.printf("<p>None.</p>\n")
		return
	}
	e.printf("<p>In these periods, no rule pack in the scope of this report applied to the fleet.</p>\n")
	e.table("", "Fleet", "From", "To", "Actions", "Note")
	for _, g := range d.gaps {
		e.row(strings.Replace(fleetName(g.Fleet), "all fleets", "fleets without their own pack", 1), stamp(g.From), stamp(g.To), fmt.Sprint(g.Actions), g.Note)
	}
	e.printf("</tbody></table>\n")
	if d.unchecked.rows > 0 {
		e.printf("<h2>Actions in periods without a pack</h2>\n")
		e.actions(d.unchecked, "")
	}
}

func (d *document) changeSection(e *errWriter) {
	e.printf("<h2>Rule changes</h2>\n")
	if len(d.history.changes) == 0 {
		e.printf("<p>None.</p>\n")
		return
	}
	columns := []string{"Time", "Fleet", "Change", "By", "Record"}
	if d.c.version >= 3 {
		columns = append(columns, "Token", "Values")
	}
	e.table("", columns...)
	for _, x := range d.history.changes {
		fleet := x.Fleet
		if fleet == control.EveryFleet {
			fleet = fleetName(fleet)
		}
		values := api.Record{Old: x.Old, New: x.New}
		cells := []string{stamp(x.At), fleet, x.Text, x.By, x.Record, x.Token, cmp.Or(x.Omitted, strings.Join(values.Changes(), "; "))}
		e.row(cells[:len(columns)]...)
	}
	e.printf("</tbody></table>\n")
}

// requirement is evidence that a rule requires but the audit log cannot supply.
type requirement struct {
	Type        string `json:"type"`
	Description string `json:"description"`
	Rule        string `json:"rule"`
	Pack        string `json:"pack"`
}

func (d *document) requirements() []requirement {
	list := []requirement{}
	for _, name := range slices.Sorted(maps.Keys(d.scope.packs)) {
		if _, visible := d.scope.covered[name]; !visible || !d.scope.governs(name) {
			continue
		}
		for _, r := range d.scope.packs[name].Rules {
			for _, w := range r.Required {
				if w.Type != "audit_log" && w.Type != "sign_off" {
					list = append(list, requirement{w.Type, w.Description, r.ID, name})
				}
			}
		}
	}
	return slices.Compact(list)
}

func (d *document) requiredSection(e *errWriter) {
	list := d.requirements()
	if len(list) == 0 {
		return
	}
	says := "The rules also require the following evidence, which is not in the audit log."
	if d.c.version >= 5 {
		says = "The rules also require the following evidence. The rows above show each action's reference to it; the documents are not in the audit log."
	}
	e.printf("<h2>Additional evidence required</h2>\n<p>%s</p>\n<dl>\n", says)
	for _, w := range list {
		e.printf("<dt>%s <dd>%s (%s of %s)\n", text(w.Type), text(w.Description), text(w.Rule), text(w.Pack))
	}
	e.printf("</dl>\n")
}

func (d *document) verifySection(e *errWriter) {
	how := "The cluster's nodes have signed this file. Run <code>quorate ledger verify FILE --keys KEYS</code>, which fails if anything in it was changed."
	if !d.sealed {
		how = "This file is not signed, because it was built from an export of the audit log. Run <code>quorate ledger verify FILE --keys KEYS --export EXPORT</code>, which builds it again from that export and fails if anything differs."
	}
	e.printf("<h2>Verify this report</h2>\n<p>%s Get the cluster's public keys from a source that you trust. Verification works offline, and needs the original file, not a printout or a PDF.</p>\n", how)
	e.printf("<p>This report records decisions; it is not legal advice or a certification. It was generated from the log that this checkpoint covers:</p>\n%s%s%s\n",
		signedStart, strings.ReplaceAll(html.EscapeString(string(d.c.Checkpoint)), "\u2014", "&#8212;"), signedEnd)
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

// table starts a table. On a narrow screen, the style sheet repeats the column names in each row.
func (e *errWriter) table(class string, columns ...string) {
	e.printf(`<table class="%s" style="`, cmp.Or(class, "list"))
	for i, name := range columns {
		e.printf("--c%d:'%s';", i+1, name)
	}
	e.printf("\"><thead><tr><th>%s</thead><tbody>\n", strings.Join(columns, "<th>"))
}

func (e *errWriter) row(cells ...string) {
	e.printf("<tr>")
	for _, s := range cells {
		e.printf("<td>%s</td>", words(s))
	}
	e.printf("\n")
}

func (e *errWriter) actions(f *rowFile, ifNone string) {
	if f.rows == 0 {
		e.printf("<p>%s</p>\n", ifNone)
		return
	}
	e.table("actions", "Requested", "Action", "Requester", "Agent", "Approver", "Ticket", "Article", "Decision", "Outcome")
	e.copy(f)
	e.printf("</tbody></table>\n")
}

func (e *errWriter) copy(f *rowFile) {
	rows, err := f.reader()
	if e.err = cmp.Or(e.err, err); e.err == nil {
		_, e.err = io.Copy(e.w, rows)
	}
}

func plural(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
