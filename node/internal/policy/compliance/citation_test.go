package compliance

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestCitationsMatchAsPeopleWriteThem(t *testing.T) {
	for name, c := range map[string]struct{ yes, no string }{
		"SOC 2":                  {"SOC 2 Type II|soc2|SOC-2 type 2|AICPA SOC II|", "SOC 1|SOC 2 CC8.1|!|the"},
		"SOC 2 CC8.1":            {"SOC2|CC8.1|cc 8|SOC 2 Type II CC8.1|SOC 2, criterion CC8.1", "CC8.2|CC6|8|SOC 2 C8"},
		"soc2-basics@1.1.0":      {"SOC 2|soc2-basics|soc2_basics@1.1.0|soc2-basics-v1.1", "soc2-basics@1.0.0|SOC 2 Art. 1"},
		"gdpr@1.0":               {"GDPR|General Data Protection Regulation (GDPR)", "GDPR Art. 1|gdp"},
		"AI Act Art. 14(5)":      {"EU AI Act|the Artificial Intelligence Act|Regulation (EU) 2024/1689|Article 14 of the EU AI Act|ai-act art 14.5", "AI Act Art. 1|AI Act Art. 14(1)"},
		"GDPR Art. 17(1)":        {"Art. 17|Article 17 GDPR|GDPR art.17|gdpr 17|GDPR §17(1)(a)|Art. 17(1) DSGVO|EU GDPR", "Art. 1|GDPR Art. 1|Art. 7|17|GDPR Art. 17(3)|GDPR Art. 17(1) is met"},
		"GDPR Art. 5 and Art. 6": {"GDPR Art. 6|GDPR Art. 5", "GDPR Art. 56"},
		"UK GDPR":                {"GDPR|uk gdpr", "EU GDPR"},
		"DTAC C1.2.5 (form 2.0)": {"NHS DTAC|C1.2|DTAC C1.2.5", "C2|DTAC C1.1"},
	} {
		for want, list := range map[bool]string{true: c.yes, false: c.no} {
			for asked := range strings.SplitSeq(list, "|") {
				if Covers(name, asked) != want {
					t.Errorf("%q for %q: want %v; words %q and %q", name, asked, want, parseCitation(name).words, parseCitation(asked).words)
				}
			}
		}
	}
}

func FuzzCovers(f *testing.F) {
	f.Add("GDPR Art. 17(1)", "Article 17 GDPR")
	f.Add("§ § @", "@ §")
	f.Fuzz(func(t *testing.T, name, asked string) {
		Covers(name, WithoutArticle(asked))
		if len(parseCitation(name).words) > 0 && !Covers(name, name) {
			t.Errorf("%q does not match itself", name)
		}
	})
}

// A decision records the articles of the rules that passed, and a ticket unless it could identify a person.
func TestDecisionNamesTicketAndArticles(t *testing.T) {
	p, err := Parse(Example)
	if err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]string{`"DSR-7"`: "DSR-7", `4711`: "4711", `"DSR-2026-1"`: "DSR-2026-1", `" "`: "",
		`"for-Customer-48213"`: "withheld", `"ann@example.com"`: "withheld", `"Ann Lee"`: "withheld", `"R-48213"`: "withheld",
		`"dsar-jane.roe"`: "withheld", `"R-4417"`: "withheld", `"R-52"`: "withheld", `"X-9-1"`: "withheld"} {
		in := &Intent{Action: "erase", Target: "crm", Classification: "personal", Recorded: true, Input: json.RawMessage(`{"subject_ref":"customer-48213",
			"more":["jane.roe@example.org",4417,52,7,"2026-11-01","fix/x-9-1"],"request_id":` + id + `}`)}
		d, err := Evaluate([]*Pack{p}, in)
		if got := TicketOf(d.Evidence()); err != nil || got != want || strings.Contains(d.Evidence(), "customer") {
			t.Errorf("%s: evidence %q, %v", id, d.Evidence(), err)
		}
		if refs := strings.Join(d.References(in), ","); !strings.Contains(refs, "GDPR Art. 17(1)") || strings.Contains(refs, "Art. 6") {
			t.Errorf("%s: %s", id, refs)
		}
	}
}
