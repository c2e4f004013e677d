package control

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

func (s *controlScript) certificateCommand(name, agent string) shard.Command {
	switch name {
	case "certify":
		tier, _ := ParseTier(s.Text("tier", ""))
		return &Certify{Agent: agent, Incarnation: uint64(s.Num("incarnation", 0)), Tier: tier, Model: s.Text("model", ""), Key: [32]byte{byte(s.Num("key", 0))},
			Evidence: [32]byte{1}, Passed: s.Text("passed", "takes work"), LifeMillis: s.Num("for", 1000), By: s.Text("by", "")}
	case "certificate-end":
		c := &CertificateEnd{Agent: agent, Reason: s.Text("reason", ""), By: s.Text("by", "")}
		if m := s.Text("manifest", ""); m != "" {
			c.Manifest = wire.Digest([]byte(m))
		}
		return c
	case "demands":
		c := &FleetDemands{Fleet: s.Text("fleet", ""), Remove: s.Args["remove"] != "", Only: s.Text("only", ""), LifeMillis: s.Num("for", 0), By: s.Text("by", "")}
		for _, d := range s.List("list") {
			what, word, _ := strings.Cut(d, "=")
			tier, _ := ParseTier(word)
			c.List = append(c.List, Demand{what, tier})
		}
		return c
	}
	return s.collaborationCommand(name, agent)
}

func (s *controlScript) certificates(b *strings.Builder) {
	for _, x := range s.control.Certificates() {
		fmt.Fprintf(b, "%s %s until %d, record %d, worth %q, %q\n", x.Agent, x.Tier, x.EndMillis, x.Record, s.control.TierOf(x.Agent, s.Now), x.Worthless(s.control.Cluster().ID, s.Now))
	}
	for _, p := range s.control.Demands() {
		fmt.Fprintf(b, "%s %s\n", p.Fleet, p.detail(false))
	}
}
