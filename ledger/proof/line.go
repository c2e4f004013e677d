package proof

import (
	"encoding/base64"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/ledger"
)

// AppendLine appends a record's export line, including the line feed. The line holds the canonical
// bytes and the leaf hash, followed by the decoded fields. The canonical bytes determine the whole
// line.
func AppendLine(dst, body []byte, r *ledger.Record) []byte {
	l := line{append(dst, `{"bytes":"`...)}
	l.b = base64.StdEncoding.AppendEncode(l.b, body)
	l.b = append(l.b, `","hash":"`...)
	h := Leaf(body)
	l.b = append(hex.AppendEncode(l.b, h[:]), '"')
	l.uint("shard", uint64(r.Shard), true)
	l.uint("seq", r.Seq, true)
	l.uint("log_index", r.Index, true)
	l.time("time", r.TimeMillis, true)
	l.text("verb", r.Verb, true)
	if !r.Task.IsZero() {
		l.text("task_id", r.Task.String(), true)
	}
	l.text("fleet_id", r.Fleet, false)
	action, target, _ := strings.Cut(r.Capability, ":")
	l.text("action", action, false)
	l.text("target", target, false)
	l.text("guarantee_level", r.Guarantee.String(), false)
	l.text("state_before", r.From.String(), false)
	l.text("state_after", r.To.String(), false)
	l.text("agent_id", r.Agent, false)
	l.text("actor", r.Actor, false)
	l.uint("epoch", r.Epoch, false)
	l.uint("attempt", uint64(r.Attempt), false)
	if r.Code != ledger.OK {
		l.text("code", r.Code.String(), true)
	}
	l.text("detail", r.Detail, false)
	l.time("assigned_at", r.AssignedMillis, false)
	l.time("started_at", r.StartedMillis, false)
	l.text("stolen_from", r.StolenFrom, false)
	l.digest("request_digest", &r.RequestDigest)
	l.digest("result_digest", &r.ResultDigest)
	l.digest("params_digest", &r.ParamsDigest)
	l.text("approver", r.Approver, false)
	l.text("session_id", r.Session, false)
	l.task("parent_task_id", r.Parent)
	l.task("verify_task_id", r.VerifyTask)
	l.task("rollback_task_id", r.RollbackTask)
	l.text("data_classification", r.Classification, false)
	l.list("regulation_refs", r.Regulations)
	l.text("rule_pack", r.Pack, false)
	l.text("evidence", r.Evidence, false)
	l.uint("stolen_from_load_thousandths", uint64(r.FromLoad), false)
	l.uint("stolen_to_load_thousandths", uint64(r.ToLoad), false)
	l.text("token_id", r.Token, false)
	l.text("object", r.Object, false)
	l.text("old", r.Old, false)
	l.text("new", r.New, false)
	if r.Provenance != "" {
		l.provenance(ledger.DecodeProvenance([]byte(r.Provenance)))
	}
	return append(l.b, '}', '\n')
}

// line appends the members of a JSON object. It omits zero values unless always is set.
type line struct{ b []byte }

func (l *line) name(n string) {
	l.b = append(append(append(l.b, ',', '"'), n...), '"', ':')
}

func (l *line) uint(name string, v uint64, always bool) {
	if v != 0 || always {
		l.name(name)
		l.b = strconv.AppendUint(l.b, v, 10)
	}
}

func (l *line) text(name, v string, always bool) {
	if v != "" || always {
		l.name(name)
		l.b = appendQuoted(l.b, v)
	}
}

func (l *line) list(name string, items []string) {
	if len(items) == 0 {
		return
	}
	l.name(name)
	l.b = append(l.b, '[')
	for _, s := range items {
		l.b = append(appendQuoted(l.b, s), ',')
	}
	l.b[len(l.b)-1] = ']'
}

func (l *line) provenance(p ledger.Provenance) {
	var ancestors []string
	for _, id := range p.Ancestors {
		ancestors = append(ancestors, id.String())
	}
	l.list("ancestor_task_ids", ancestors)
	l.list("requesters", p.Requesters)
	l.list("requester_token_ids", p.Tokens)
	l.list("creators", p.Creators)
	l.list("sponsors", p.Sponsors)
	l.list("inherited_data_classes", p.Classes)
	l.text("customer", p.Customer, false)
	if p.ForeignCustomer {
		l.name("foreign_customer")
		l.b = append(l.b, "true"...)
	}
}

func (l *line) digest(name string, h *[32]byte) {
	if *h != ([32]byte{}) {
		l.name(name)
		l.b = append(hex.AppendEncode(append(l.b, '"'), h[:]), '"')
	}
}

func (l *line) task(name string, id ledger.TaskID) {
	if !id.IsZero() {
		l.text(name, id.String(), true)
	}
}

func (l *line) time(name string, millis int64, always bool) {
	if millis != 0 || always {
		l.name(name)
		l.b = append(appendTime(append(l.b, '"'), millis), '"')
	}
}

// appendQuoted appends a JSON string. It escapes quotes as \", backslashes as \\, control
// characters as \u00xx and each invalid UTF-8 byte as \ufffd. All other bytes are copied unchanged.
func appendQuoted(dst []byte, s string) []byte {
	dst = append(dst, '"')
	start := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= 0x20 && c < utf8.RuneSelf && c != '"' && c != '\\' {
			i++
			continue
		}
		size := 1
		if c >= utf8.RuneSelf {
			var r rune
			if r, size = utf8.DecodeRuneInString(s[i:]); r != utf8.RuneError || size > 1 {
				i += size
				continue
			}
		}
		dst = append(dst, s[start:i]...)
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c >= utf8.RuneSelf:
			dst = append(dst, `\ufffd`...)
		default:
			dst = append(dst, `\u00`...)
			dst = append(dst, hexDigits[c>>4], hexDigits[c&15])
		}
		i += size
		start = i
	}
	return append(append(dst, s[start:]...), '"')
}

const hexDigits = "0123456789abcdef"

// appendTime appends Unix milliseconds as an RFC 3339 UTC time with three decimals. The date
// calculation is the inverse of Howard Hinnant's days_from_civil (chrono-Compatible Low-Level Date
// Algorithms).
func appendTime(dst []byte, millis int64) []byte {
	days, rest := millis/86_400_000, millis%86_400_000
	if rest < 0 {
		days, rest = days-1, rest+86_400_000
	}
	z := days + 719_468
	era := z / 146_097
	if z < 0 {
		era = (z - 146_096) / 146_097
	}
	doe := z - era*146_097
	yoe := (doe - doe/1460 + doe/36_524 - doe/146_096) / 365
	doy := doe - (365*yoe + yoe/4 - yoe/100)
	mp := (5*doy + 2) / 153
	day, month, year := doy-(153*mp+2)/5+1, mp+3, yoe+era*400
	if month > 12 {
		month, year = month-12, year+1
	}
	pad := func(v int64, width int) {
		for n := int64(10); width > 1; width-- {
			if v < n {
				dst = append(dst, "000"[:width-1]...)
				break
			}
			n *= 10
		}
		dst = strconv.AppendInt(dst, v, 10)
	}
	pad(max(year, 0), 4)
	dst = append(dst, '-')
	pad(month, 2)
	dst = append(dst, '-')
	pad(day, 2)
	dst = append(dst, 'T')
	pad(rest/3_600_000, 2)
	dst = append(dst, ':')
	pad(rest/60_000%60, 2)
	dst = append(dst, ':')
	pad(rest/1000%60, 2)
	dst = append(dst, '.')
	pad(rest%1000, 3)
	return append(dst, 'Z')
}
