package report

import (
	"bytes"
	"io"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

func TestScopeFollowsTriggeredRules(t *testing.T) {
	pack := func(name, event string) api.RulePack {
		return api.RulePack{Name: name + "@1.0", Text: "compliance_version: 1\nregulation: " + name +
			"\nversion: 1.0\nrules: [{id: r, trigger: {events: [" + event + "]}, validation: [{field: a, operator: exists}]}]"}
	}
	var b bytes.Buffer
	l := newLog(&b)
	for i, detail := range []string{"allowed by 1 rules", "allowed by 1 rules", "warn: rule data-class of payments@1.0: no class"} {
		l.task(i+1, &ledger.Ruled{By: "bob", Packs: "gdpr@1.0,payments@1.0", Detail: detail}, 0, true)
	}
	signed, key := l.signed(t)
	for _, x := range []struct {
		regulation    string
		version, want int
	}{{"gdpr", 0, 3}, {"payments", 0, 1}, {"payments@1.0", 0, 1}, {"", 0, 3}, {"payments", 3, 3}} {
		c := Config{Regulation: x.regulation, From: month, To: month.AddDate(0, 1, 0), Checkpoint: signed, Keys: key, Dir: t.TempDir(),
			Packs: []api.RulePack{pack("gdpr", "export"), pack("payments", "pay")}, version: x.version}
		sum, err := Write(io.Discard, bytes.NewReader(append(header(t, signed), b.Bytes()...)), c)
		if err != nil || sum.Actions != x.want {
			t.Errorf("%+v: %d actions, %v", x, sum.Actions, err)
		}
	}
}
