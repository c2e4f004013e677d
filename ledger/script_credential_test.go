package ledger

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// fullCredentialCommands returns each credential command with every field set.
func fullCredentialCommands() []Command {
	return []Command{
		&CredentialPut{Credential{Name: "github", Origin: "https://api.example", Header: "Authorization: Bearer @-", Allow: []string{"GET /repos/**"}, Fleet: "fleet", Agents: []string{"w-*"},
			Registered: true, Prices: []string{"m-*=3/15"}, Key: "sha256:01", Sealed: []byte{1, 2, 3}, By: "ann", Millis: 1_790_000_000_000}},
		&CredentialUpdate{Credential{Name: "github", Allow: []string{"GET /a"}, Sealed: []byte{1}, Millis: 5}, [32]byte{1, 31: 2}},
		&CredentialRemove{Name: "github", By: "ann"},
		&SecretReseal{Name: "github", Was: [32]byte{1, 31: 2}, Key: "sha256:02", Sealed: []byte{4, 5}},
		&CallsMade{Node: 1 << 40, Number: 7, Calls: []Call{{Millis: 1_790_000_000_000, Credential: "github", Actor: "ann", Agent: "w1", Fleet: "fleet",
			Task: NewTaskID(3, 1_790_000_000_000, 7), Method: "GET", Path: "/repos/a", Status: 200, In: 10, Out: 5, Nano: 105_000}}},
		&BudgetPut{Budget{Name: "models", Credential: "m", Fleet: "fleet", Agent: "w-*", Each: true, Limits: [NumMeters]uint64{0, 600, 5_000_000, 20_000_000_000, 8}, By: "ann", Millis: 5}},
		&BudgetRemove{Name: "models", By: "ann"},
		&BudgetPutExtended{Budget{Name: "models", Fleet: "fleet", Limits: [NumMeters]uint64{MeterNano: 5}, By: "ann",
			Extension: BudgetExtension{Task: NewTaskID(3, 1_790_000_000_000, 7), Limits: [4]uint64{1, 2, 3, 1 << 40}}}},
		&Spending{Node: 1 << 40, Number: 8, Restart: RestartComplete, Updates: []ShareUpdate{{AccountID{"models", MeterNano, "w1"}, 20717, 1, 2, 3, 4}},
			Calls: []Call{{Millis: 1_790_000_000_000, Credential: "models", Actor: "ann", Agent: "w1", Fleet: "fleet", Task: NewTaskID(3, 1_790_000_000_000, 7),
				Method: "POST", Path: "/v1/messages", Status: 200, In: 10, Out: 5, Nano: 105_000,
				Model: "m-1", Root: NewTaskID(2, 1_790_000_000_000, 6), Ancestors: "0123456789abcdef", Estimated: true, Unpriced: true}}},
		&AccountsDelete{IdleSince: 1_790_000_000_000, Accounts: []AccountID{{"models", MeterNano, "w1"}}},
		&FleetManaged{Fleet: "fleet", ByFleet: true, Change: (&BudgetRemove{Name: "models"}).Append(nil)},
		&BudgetDraw{Node: 1 << 40, Number: 7, Budget: "models", Of: "w-1", Meter: MeterTokens, Window: 20_000, More: 1000, Back: 5},
	}
}

func (s *script) credentialCommand(name string) Command {
	id, sealed := s.text("name", "github"), []byte(s.text("sealed", "s1"))
	switch name {
	case "credential":
		return &CredentialPut{Credential{Name: id, Origin: s.text("origin", "https://api.example"), Header: "Authorization: Bearer @-", Allow: s.list2("allow"),
			Fleet: s.text("fleet", ""), Registered: s.args["registered"] != "", Key: s.text("key", ""), Sealed: sealed, By: s.text("by", "")}}
	case "credential-remove":
		return &CredentialRemove{Name: id, By: s.text("by", "")}
	case "calls":
		return &CallsMade{Node: uint64(s.num("raft", 1)), Number: uint64(s.num("number", 0)), Calls: []Call{{Millis: 900, Credential: id, Actor: "ann", Agent: "w1", Fleet: "prod",
			Method: "GET", Path: "/repos", Status: 200, In: uint64(s.num("in", 0)), Out: uint64(s.num("out", 0))}}}
	case "budget":
		return &BudgetPut{Budget{Name: s.text("name", "b"), Fleet: s.text("fleet", ""), Limits: [NumMeters]uint64{0, uint64(s.num("calls", 0)), uint64(s.num("tokens", 0)), uint64(s.num("nano", 0)), uint64(s.num("open", 0))}, By: s.text("by", "")}}
	case "budget-remove":
		return &BudgetRemove{Name: s.text("name", "b"), By: s.text("by", "")}
	case "draw":
		m := Meter(s.num("meter", int64(MeterCalls)))
		return &BudgetDraw{Node: uint64(s.num("raft", 1)), Number: uint64(s.num("number", 0)), Budget: s.text("name", "b"), Meter: m, Window: m.Window(s.now) + s.num("later", 0),
			More: uint64(s.num("more", 0)), Back: uint64(s.num("back", 0))}
	case "reseal":
		return &SecretReseal{Name: id, Was: sha256.Sum256([]byte(s.text("was", ""))), Key: s.text("key", ""), Sealed: sealed}
	}
	if c := s.documentCommand(name); c != nil {
		return c
	}
	return s.outletCommand(name)
}

func (s *script) showCredentials(b *strings.Builder, cmd string) bool {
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
		return s.showDocuments(b, cmd) || s.showOutlets(b, cmd)
	}
	for _, x := range s.control.Credentials() {
		fmt.Fprintf(b, "%s %s sealed as %s with %s by %s at %d\n", x.Name, x.Origin, x.Sealed, x.Key, x.By, x.Millis)
	}
	return true
}
