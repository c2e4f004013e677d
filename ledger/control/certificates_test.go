package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func TestCertificateFollowsVersion(t *testing.T) {
	cold, at := ledgertest.NewMemCold(), shard.At{}
	c := NewControl(cold, func([]byte) {})
	apply := func(want shard.Code, x shard.Command) {
		t.Helper()
		at.Index, at.TimeMillis = at.Index+1, at.TimeMillis+1
		if o, _ := c.Apply(at, x.Append(nil), nil); o.Code != want {
			t.Fatalf("%+v: %+v, want %v", x, o, want)
		}
		before := c.Digest()
		puts, deletes, meta := c.Freeze()
		cold.Write(puts, deletes)
		if err := c.Restore(meta); err != nil || c.Digest() != before {
			t.Fatalf("the restored state differs: %v", err)
		}
	}
	register := func(version string) {
		apply(shard.OK, &AgentRegister{ID: "a", Manifest: []byte(`{"version":"` + version + `"}`), Capabilities: []CapabilitySpec{{Action: "x", Target: "*"}}})
	}
	certify := func(want shard.Code, tier Tier, e EvalResult) Certificate {
		t.Helper()
		a, _ := c.Agent("a")
		apply(want, &CertifyVersion{Certify{Agent: "a", Incarnation: a.Incarnation, Tier: tier, Passed: tier.String(), LifeMillis: 1000}, e})
		x, _ := c.Certificate("a")
		return x
	}
	apply(shard.OK, &shard.Format{Version: shard.Format3})
	register("1")
	first := certify(shard.OK, TierReady, EvalResult{})
	certify(shard.Invalid, TierCertified, EvalResult{"x:y", "set", 8, 10, 900})
	certify(shard.OK, TierCertified, EvalResult{"x:y", "set", 9, 10, 900})
	x := certify(shard.OK, TierCertified, EvalResult{"x:y", "set", 10, 10, 900})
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
	if x := certify(shard.OK, TierReady, EvalResult{}); len(x.Results()) != 1 || x.Tier != TierReady {
		t.Errorf("a new version inherits results: %+v", x.Tested)
	}
	for i := range MaxCertificateResults - 1 {
		certify(shard.OK, TierCertified, EvalResult{"x:y", fmt.Sprint("set", i), 1, 1, 900})
	}
	certify(shard.Invalid, TierCertified, EvalResult{"x:y", "one more", 1, 1, 900})

	demands := FleetDemands{Fleet: "f", List: []Demand{{"x:*", TierCertified}}}
	apply(shard.Invalid, &FleetEvalDemands{demands, nil})
	apply(shard.OK, &FleetEvalDemands{demands, []EvalDemand{{"set", 900}}})
	apply(shard.OK, &FleetEvalDemands{demands, []EvalDemand{{"set", 950}}})
	if got := c.Demands()[0].Eval(0); got != (EvalDemand{"set", 950}) {
		t.Errorf("required eval: %+v", got)
	}
}
