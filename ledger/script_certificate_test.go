package ledger

import (
	"fmt"
	"strings"
)

// fullCertificateCommands returns each certificate command with every field set.
func fullCertificateCommands() []Command {
	return []Command{
		&Certify{Agent: "w1", Incarnation: 7, Tier: TierCertified, Model: "m-1", Key: [32]byte{1, 31: 2}, Evidence: [32]byte{3, 31: 4}, Passed: "takes work", LifeMillis: 1000, By: "ann"},
		&CertificateEnd{Agent: "w1", Manifest: [32]byte{5, 31: 6}, Reason: "its model changed", By: "ann"},
		&FleetDemands{Fleet: "fleet", Remove: true, List: []Demand{{"deploy:*", TierReady}}, Only: "w1", LifeMillis: 1000, By: "ann"},
		&CertifyVersion{Certify{Agent: "w1", Incarnation: 7, Tier: TierCertified, Model: "m-1", Key: [32]byte{1}, Evidence: [32]byte{3}, Passed: "owner_cases", LifeMillis: 1000, By: "ann"},
			EvalResult{Capability: "deploy:*", Set: "sha256:ab", Correct: 9, Cases: 10, MinScore: 900}},
		&FleetEvalDemands{FleetDemands{Fleet: "fleet", Remove: true, List: []Demand{{"deploy:*", TierReady}}, Only: "w1", LifeMillis: 1000, By: "ann"}, []EvalDemand{{"sha256:ab", 900}}},
	}
}

func (s *script) certificateCommand(name, agent string) Command {
	switch name {
	case "certify":
		tier, _ := ParseTier(s.text("tier", ""))
		return &Certify{Agent: agent, Incarnation: uint64(s.num("incarnation", 0)), Tier: tier, Model: s.text("model", ""), Key: [32]byte{byte(s.num("key", 0))},
			Evidence: [32]byte{1}, Passed: s.text("passed", "takes work"), LifeMillis: s.num("for", 1000), By: s.text("by", "")}
	case "certificate-end":
		c := &CertificateEnd{Agent: agent, Reason: s.text("reason", ""), By: s.text("by", "")}
		if m := s.text("manifest", ""); m != "" {
			c.Manifest = digest([]byte(m))
		}
		return c
	case "demands":
		c := &FleetDemands{Fleet: s.text("fleet", ""), Remove: s.args["remove"] != "", Only: s.text("only", ""), LifeMillis: s.num("for", 0), By: s.text("by", "")}
		for _, d := range s.list2("list") {
			what, word, _ := strings.Cut(d, "=")
			tier, _ := ParseTier(word)
			c.List = append(c.List, Demand{what, tier})
		}
		return c
	}
	return s.collaborationCommand(name, agent)
}

func (s *script) certificates(b *strings.Builder) {
	for _, x := range s.control.Certificates() {
		fmt.Fprintf(b, "%s %s until %d, record %d, worth %q, %q\n", x.Agent, x.Tier, x.EndMillis, x.Record, s.control.TierOf(x.Agent, s.now), x.Worthless(s.control.Cluster().ID, s.now))
	}
	for _, p := range s.control.Demands() {
		fmt.Fprintf(b, "%s %s\n", p.Fleet, p.detail(false))
	}
}
