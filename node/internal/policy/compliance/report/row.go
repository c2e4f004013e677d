package report

import (
	"cmp"
	"fmt"
	"html"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

var (
	// decisionVerbs are those of decisions by rules and by people.
	decisionVerbs = []string{ledger.VerbCompliance, ledger.VerbApprove, ledger.VerbReject, ledger.VerbHold, ledger.VerbResolve}
	// workVerbs are those of records whose agent held the task.
	workVerbs = []string{ledger.VerbLease, ledger.VerbComplete, ledger.VerbFail, ledger.VerbExpire, ledger.VerbDoubt, ledger.VerbChecked, ledger.VerbHandoffAccepted}
)

func creates(r *ledger.Record) bool { return r.From == 0 && r.To != 0 }

func showsWork(r *ledger.Record) bool {
	return r.Agent != "" && r.Code == ledger.OK && (slices.Contains(workVerbs, r.Verb) || r.To == ledger.StateRunning && r.From != r.To)
}

func belongsInRow(r *ledger.Record) bool {
	return slices.Contains(decisionVerbs, r.Verb) || creates(r) || showsWork(r) || r.To != r.From && (r.To.Terminal() || r.From.Terminal() || r.To == ledger.StateUnknown)
}

func recordID(r *ledger.Record) string { return fmt.Sprintf("%d/%d", r.Shard, r.Seq) }

// row summarizes an action. It has no text that a person or an agent wrote, because a report cannot be erased.
type row struct {
	Task      string    `json:"task_id"`
	At        time.Time `json:"time"`
	Action    string    `json:"action"`
	Fleet     string    `json:"fleet_id"`
	Class     string    `json:"data_classification,omitempty"`
	Requester string    `json:"requester,omitempty"`
	Parent    string    `json:"parent_task_id,omitempty"`
	People    []string  `json:"requesters,omitempty"` // behind the requester
	Creators  []string  `json:"creators,omitempty"`   // of their tokens
	Agents    []string  `json:"agents,omitempty"`
	Approvers []string  `json:"approvers,omitempty"`
	Ticket    string    `json:"ticket,omitempty"`
	Articles  []string  `json:"articles,omitempty"`
	Decisions []string  `json:"decisions,omitempty"`
	Packs     []string  `json:"packs,omitempty"`
	Outcome   string    `json:"outcome"`
	Findings  []string  `json:"findings,omitempty"`
	Records   []string  `json:"records"`
	// Evidence maps the name of each piece of evidence that was supplied to its text, "withheld" or "present".
	Evidence map[string]string `json:"evidence,omitempty"`
	refused  bool
	state    ledger.State // the last one; zero if no task was created

	// The remaining fields do not follow from the action's records.
	Derived     []string `json:"articles_from_packs,omitempty"`
	Unchecked   bool     `json:"without_pack,omitempty"`
	RemovedPack string   `json:"selected_by_removed_pack,omitempty"`
	Missing     []string `json:"missing_evidence,omitempty"`
	Unrecorded  []string `json:"unrecorded_evidence,omitempty"`
	Proofs      string   `json:"proofs,omitempty"`
}

func (a *action) row(version int) row {
	x := row{Task: a.id.String(), At: time.UnixMilli(a.id.Millis()).UTC()}
	var state ledger.State
	for _, r := range a.records {
		x.Records = append(x.Records, recordID(r))
		x.Action, x.Fleet, x.Class = cmp.Or(x.Action, r.Capability), cmp.Or(x.Fleet, r.Fleet), cmp.Or(x.Class, r.Classification)
		x.Articles, state = appendNew(x.Articles, r.Regulations...), cmp.Or(r.To, state)
		if showsWork(r) {
			x.Agents = appendNew(x.Agents, r.Agent)
		}
		switch r.Verb {
		case ledger.VerbCompliance:
			x.refused, x.Requester = x.refused || r.Code != ledger.OK, cmp.Or(x.Requester, r.Actor)
			x.Ticket, x.Packs = cmp.Or(x.Ticket, compliance.TicketOf(r.Evidence)), appendNew(x.Packs, strings.Split(r.Pack, ",")...)
			x.Decisions = appendNew(x.Decisions, decisions(r.Detail, len(x.Decisions) > 0)...)
		case ledger.VerbApprove, ledger.VerbReject, ledger.VerbResolve:
			x.Approvers = appendNew(x.Approvers, cmp.Or(r.Approver, r.Actor)+map[string]string{ledger.VerbReject: " (rejected)", ledger.VerbResolve: " (resolved)"}[r.Verb])
		default:
			if creates(r) {
				x.Requester = cmp.Or(x.Requester, r.Actor, r.Agent)
			}
		}
	}
	if version >= 3 {
		x.addProvenance(a.records)
		x.Articles = slices.DeleteFunc(slices.Clone(x.Articles), func(bare string) bool {
			return slices.ContainsFunc(x.Articles, func(full string) bool { return abbreviates(bare, full) })
		})
	}
	if version >= 5 {
		x.addEvidence(a.records)
	}
	x.state = state
	x.conclude(state)
	return x
}

// addProvenance reads only the action's own records, because those of its ancestors may be outside the report.
func (x *row) addProvenance(records []*ledger.Record) {
	for _, r := range records {
		p := ledger.DecodeProvenance([]byte(r.Provenance))
		x.People, x.Creators = appendNew(x.People, p.Requesters...), appendNew(x.Creators, p.Creators...)
		if !r.Parent.IsZero() {
			x.Parent = r.Parent.String()
		}
	}
}

// abbreviates reports whether bare is the article full without its regulation. A violation records both forms.
func abbreviates(bare, full string) bool {
	return strings.HasSuffix(full, " "+bare) && compliance.IsBareArticle(bare)
}

var effectNames = map[string]string{"refuse": "Refused", "require_approval": "Approval required", "raise_level": "Guarantee raised", "warn": "Warning"}

// decisions returns the lines that describe a decision's record. A later evaluation without violations adds none.
func decisions(detail string, later bool) (lines []string) {
	detail, _ = compliance.CutRecheck(detail)
	for _, v := range compliance.RecordedViolations(detail) {
		lines = append(lines, fmt.Sprintf("%s by %s: %s", effectNames[string(v.Effect)], v.Rule, v.Message))
	}
	if len(lines) > 0 || later {
		return lines
	}
	return []string{compliance.AllowanceSentence(detail)}
}

// conclude sets the outcome and the findings from the task's last state, which is zero if it was never created.
func (x *row) conclude(state ledger.State) {
	x.Outcome = strings.ReplaceAll(state.String(), "_", " ")
	switch {
	case state == 0 && x.refused:
		x.Outcome = "refused"
	case state == 0:
		x.Outcome, x.Findings = "not created", []string{"No task followed the decision"}
	case state == ledger.StateAwaitingApproval && len(x.Agents) == 0:
		x.Findings = []string{"Not approved yet"}
	case state == ledger.StateUnknown:
		x.Findings = []string{"The effect may have happened"}
	case !state.Terminal():
		x.Outcome, x.Findings = "in progress", []string{"Not finished yet"}
	}
	if len(x.Decisions) == 0 {
		x.Findings = append(x.Findings, "No rule evaluated it")
	}
}

// html renders the row's cells. Text that does not follow from the row's records is in i elements.
func (x *row) html() string {
	var b strings.Builder
	cell := func(open string, parts ...string) {
		if parts = appendNew(nil, parts...); len(parts) == 0 && open == "<td>" {
			open = `<td class="none">`
		}
		b.WriteString(open)
		for _, s := range parts {
			b.WriteString("<p>" + words(s) + "</p>")
		}
	}
	cell("<td>", x.At.Format(time.DateTime))
	cell("<td>", x.Action)
	cell("<small>", strings.TrimSuffix("fleet "+x.Fleet+", "+x.Class, ", "))
	fmt.Fprintf(&b, `</small><code title="records %s">%s</code>`, strings.Join(x.Records, " "), x.Task)
	note := func(label string, names ...string) {
		if list := strings.Join(names, ", "); list != "" {
			b.WriteString("<small>" + words(label+list) + "</small>")
		}
	}
	note("child of ", x.Parent)
	cell("<td>", x.Requester)
	note("for ", x.People...)
	note("token created by ", x.Creators...)
	cell("<td>", x.Agents...)
	cell("<td>", x.Approvers...)
	cell("<td>", append([]string{x.Ticket}, x.evidenceLines()...)...)
	cell("<td>", x.Articles...)
	for _, article := range x.Derived {
		b.WriteString("<i>" + text(article) + "</i>")
	}
	cell("<td>", x.Decisions...)
	cell("<small>", strings.Join(x.Packs, ", "))
	b.WriteString("</small>")
	cell(map[bool]string{false: "<td>", true: `<td class="refused">`}[x.refused], x.Outcome)
	for _, finding := range x.Findings {
		b.WriteString("<b>" + finding + "</b>")
	}
	if len(x.Missing) > 0 {
		b.WriteString("<i>Missing evidence: " + text(strings.Join(x.Missing, ", ")) + "</i>")
	}
	if len(x.Unrecorded) > 0 {
		b.WriteString("<i>Evidence not recorded: " + text(strings.Join(x.Unrecorded, ", ")) + "</i>")
	}
	if x.Unchecked {
		b.WriteString("<i>In a period without a pack</i>")
	}
	if x.RemovedPack != "" {
		b.WriteString("<i>The removed pack " + text(x.RemovedPack) + " has a rule for it</i>")
	}
	return b.String()
}

// underived matches the parts of a row that its records do not prove.
var underived = regexp.MustCompile(`<i>[^<]*</i>`)

// longWord is the length above which a word may break, so that it cannot widen its column.
const longWord = 20

// wordPart matches a part of a name, up to a separator.
var wordPart = regexp.MustCompile(`[^@.:/_-]*[@.:/_-]*`)

// words renders untrusted text for a table cell. A short word does not break, even at a hyphen. A long name
// breaks at its separators if it can.
func words(s string) string {
	isLong := func(w string) bool { return len(w) > longWord }
	parts := wordPart.FindAllString(s, -1)
	switch oneWord := !strings.Contains(s, " "); {
	case s == "":
		return ""
	case oneWord && !isLong(s):
		return `<span class="word">` + text(s) + "</span>"
	case oneWord && !slices.ContainsFunc(parts, isLong):
		for i := range parts {
			parts[i] = text(parts[i])
		}
		return `<span title="` + text(s) + `">` + strings.Join(parts, "<wbr>") + "</span>"
	case oneWord || slices.ContainsFunc(strings.Fields(s), func(w string) bool { return len(w) > 2*longWord }):
		return `<span class="long">` + text(s) + "</span>"
	}
	return text(s)
}

// text escapes untrusted text for HTML. The result is ASCII, so a shell that converts encodings cannot change it.
func text(s string) string {
	var b strings.Builder
	for _, r := range html.EscapeString(printable(s)) {
		if r > unicode.MaxASCII {
			fmt.Fprintf(&b, "&#%d;", r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// printable replaces control characters.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069 { // the two ranges are bidirectional controls
			return unicode.ReplacementChar
		}
		return r
	}, s)
}
