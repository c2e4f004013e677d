package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

// customerCommand returns the commands of budgets for each customer, or nil.
func (s *controlScript) customerCommand(name string) shard.Command {
	budget, customer, nano := s.Text("name", "plans"), s.Text("customer", ""), uint64(s.Num("money", 0))*nano
	id := CustomerAccount(budget, MeterMonthNano, customer)
	var c shard.Command
	switch name {
	case "customer-budget":
		b := Budget{Name: budget, Fleet: s.Text("fleet", ""), Each: s.Args["each"] != "", By: "ann"}
		b.Extension.EachCustomer = s.Args["plain"] == ""
		b.SetLimit(MeterMonthNano, nano)
		c = &BudgetPutExtended{b}
	case "override":
		x := &BudgetOverride{Budget: budget, Customer: customer, By: "ann"}
		if s.Args["money"] != "" {
			x.Limits = []MeterLimit{{Meter(s.Num("meter", int64(MeterMonthNano))), nano}}
		}
		c = x
	case "customer-call":
		return &Spending{Node: uint64(s.Num("raft", 1)), Number: s.Index + 1, Restart: Restart(s.Num("restart", 0)),
			Calls:   []Call{{Millis: s.Now, Credential: "k", Model: "m", Fleet: "app", Customer: customer, Method: "POST", Path: "/", Status: 200, Nano: nano}},
			Updates: []ShareUpdate{{AccountID: id, Window: id.Meter.Window(s.Now), Spent: nano, Need: uint64(s.Num("need", 0)) * 1e9}}}
	case "correct":
		return &CostCorrect{Day: uint32(s.Num("day", 0)), Credential: "k", Model: "m", Basis: CorrectToTotal, Nano: nano, By: "ann", Reason: "invoice"}
	case "sweep":
		return &AccountsDelete{IdleSince: s.Num("idle", 0), Accounts: []AccountID{id}}
	}
	if fleet := s.Text("as", ""); c != nil && fleet != "" {
		return &FleetManaged{Fleet: fleet, ByFleet: true, Change: c.Append(nil)}
	}
	return c
}

func (s *controlScript) showCustomers(out *strings.Builder, cmd string) bool {
	if cmd != "customers" {
		return false
	}
	var lines []string
	for _, b := range s.control.Budgets() {
		s.control.Customers(b).EachCurrent(s.Now, func(a *Account, limit uint64) {
			customer, _ := a.Customer()
			lines = append(lines, fmt.Sprintf("%s %q: %s spent, %s lost and %s held of %s\n", b.Name, customer, moneyText(a.Spent), moneyText(a.Lost), moneyText(a.Held()), moneyText(limit)))
		})
	}
	slices.Sort(lines)
	fmt.Fprintf(out, "%s%d accounts, %d overrides\n", strings.Join(lines, ""), len(s.control.customerAccounts.keys()), len(s.control.overrides.keys()))
	return true
}
