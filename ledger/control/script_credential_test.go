package control

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

func (s *controlScript) credentialCommand(name string) shard.Command {
	id, sealed := s.Text("name", "github"), []byte(s.Text("sealed", "s1"))
	switch name {
	case "credential":
		return &CredentialPut{Credential{Name: id, Origin: s.Text("origin", "https://api.example"), Header: "Authorization: Bearer @-", Allow: s.List("allow"),
			Fleet: s.Text("fleet", ""), Registered: s.Args["registered"] != "", Key: s.Text("key", ""), Sealed: sealed, By: s.Text("by", "")}}
	case "credential-remove":
		return &CredentialRemove{Name: id, By: s.Text("by", "")}
	case "calls":
		return &CallsMade{Node: uint64(s.Num("raft", 1)), Number: uint64(s.Num("number", 0)), Calls: []Call{{Millis: 900, Credential: id, Actor: "ann", Agent: "w1", Fleet: "prod",
			Method: "GET", Path: "/repos", Status: 200, In: uint64(s.Num("in", 0)), Out: uint64(s.Num("out", 0))}}}
	case "budget":
		return &BudgetPut{Budget{Name: s.Text("name", "b"), Fleet: s.Text("fleet", ""), Limits: [NumMeters]uint64{0, uint64(s.Num("calls", 0)), uint64(s.Num("tokens", 0)), uint64(s.Num("nano", 0)), uint64(s.Num("open", 0))}, By: s.Text("by", "")}}
	case "budget-remove":
		return &BudgetRemove{Name: s.Text("name", "b"), By: s.Text("by", "")}
	case "draw":
		m := Meter(s.Num("meter", int64(MeterCalls)))
		return &BudgetDraw{Node: uint64(s.Num("raft", 1)), Number: uint64(s.Num("number", 0)), Budget: s.Text("name", "b"), Meter: m, Window: m.Window(s.Now) + s.Num("later", 0),
			More: uint64(s.Num("more", 0)), Back: uint64(s.Num("back", 0))}
	case "reseal":
		return &SecretReseal{Name: id, Was: sha256.Sum256([]byte(s.Text("was", ""))), Key: s.Text("key", ""), Sealed: sealed}
	}
	if c := s.customerCommand(name); c != nil {
		return c
	}
	if c := s.documentCommand(name); c != nil {
		return c
	}
	return s.outletCommand(name)
}

func (s *controlScript) showCredentials(b *strings.Builder, cmd string) bool {
	switch cmd {
	case "credentials":
	case "spending":
		for _, x := range s.control.Spends() {
			fmt.Fprintf(b, "day %d %s by %s: %d calls, %d in, %d out\n", x.Day, x.Credential, x.Agent, x.Calls, x.In, x.Out)
		}
		for _, x := range s.control.Shares() {
			fmt.Fprintf(b, "%s, %s: %d drawn by %v\n", x.Budget, x.Meter, x.Drawn, x.Nodes)
		}
		return true
	default:
		return s.showCustomers(b, cmd) || s.showDocuments(b, cmd) || s.showOutlets(b, cmd)
	}
	for _, x := range s.control.Credentials() {
		fmt.Fprintf(b, "%s %s sealed as %s with %s by %s at %d\n", x.Name, x.Origin, x.Sealed, x.Key, x.By, x.Millis)
	}
	return true
}
