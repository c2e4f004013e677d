package ledger

import (
	"fmt"
	"strings"
	"testing"
)

func TestCertificateFollowsVersion(t *testing.T) {
	cold, at := newMemCold(), At{}
	c := NewControl(cold, func([]byte) {})
	apply := func(want Code, x Command) {
		t.Helper()
		at.Index, at.TimeMillis = at.Index+1, at.TimeMillis+1
		if o, _ := c.Apply(at, x.Append(nil), nil); o.Code != want {
			t.Fatalf("%+v: %+v, want %v", x, o, want)
		}
		before := c.Digest()
		puts, deletes, meta := c.Freeze()
		cold.write(puts, deletes)
		if err := c.Restore(meta); err != nil || c.Digest() != before {
			t.Fatalf("the restored state differs: %v", err)
		}
	}
	register := func(version string) {
		apply(OK, &AgentRegister{ID: "a", Manifest: []byte(`{"version":"` + version + `"}`), Capabilities: []CapabilitySpec{{Action: "x", Target: "*"}}})
	}
	certify := func(want Code, tier Tier, e EvalResult) Certificate {
		t.Helper()
		a, _ := c.Agent("a")
		apply(want, &CertifyVersion{Certify{Agent: "a", Incarnation: a.Incarnation, Tier: tier, Passed: tier.String(), LifeMillis: 1000}, e})
		x, _ := c.Certificate("a")
		return x
	}
	apply(OK, &Format{Version: Format3})
	register("1")
	first := certify(OK, TierReady, EvalResult{})
	certify(Invalid, TierCertified, EvalResult{"x:y", "set", 8, 10, 900})
	certify(OK, TierCertified, EvalResult{"x:y", "set", 9, 10, 900})
	x := certify(OK, TierCertified, EvalResult{"x:y", "set", 10, 10, 900})
	if r := x.Results(); len(r) != 2 || r[0].Correct != 10 || x.Passed != "certified ready" || x.EndMillis != first.EndMillis {
		t.Errorf("merged certificate: %+v with %+v", x, r)
	}
	register("2")
	if x, _ := c.Certificate("a"); !strings.Contains(x.Worthless(c.cluster.ID, at.TimeMillis), "runs version") {
		t.Errorf("the certificate applies to another version: %+v", x.Tested)
	}
	register("1")
	if tier := c.TierOf("a", at.TimeMillis); tier != TierCertified {
		t.Errorf("after a rollback, the tier is %q", tier)
	}
	register("2")
	if x := certify(OK, TierReady, EvalResult{}); len(x.Results()) != 1 || x.Tier != TierReady {
		t.Errorf("a new version inherits results: %+v", x.Tested)
	}
	for i := range MaxCertificateResults - 1 {
		certify(OK, TierCertified, EvalResult{"x:y", fmt.Sprint("set", i), 1, 1, 900})
	}
	certify(Invalid, TierCertified, EvalResult{"x:y", "one more", 1, 1, 900})

	demands := FleetDemands{Fleet: "f", List: []Demand{{"x:*", TierCertified}}}
	apply(Invalid, &FleetEvalDemands{demands, nil})
	apply(OK, &FleetEvalDemands{demands, []EvalDemand{{"set", 900}}})
	apply(OK, &FleetEvalDemands{demands, []EvalDemand{{"set", 950}}})
	if got := c.Demands()[0].Eval(0); got != (EvalDemand{"set", 950}) {
		t.Errorf("required eval: %+v", got)
	}
}
