package api

import "time"

// BudgetOverride replaces one customer's amounts in a budget with EachCustomer. An omitted amount follows the budget,
// and zero refuses every call.
type BudgetOverride struct {
	Calls       *uint64  `json:"calls_per_minute,omitempty"`
	Tokens      *uint64  `json:"tokens_per_day,omitempty"`
	Money       *float64 `json:"money_per_day,omitempty"`
	Open        *uint64  `json:"calls_at_once,omitempty"`
	MonthTokens *uint64  `json:"tokens_per_month,omitempty"`
	MonthMoney  *float64 `json:"money_per_month,omitempty"`
}

// CustomerBudget is one customer's spending and remaining amounts in a budget with EachCustomer.
type CustomerBudget struct {
	Budget    string          `json:"budget"`
	FleetID   string          `json:"fleet_id"`
	Customer  string          `json:"customer,omitempty" doc:"Omitted for the account of the calls without a customer"`
	Exhausted bool            `json:"exhausted" doc:"A limit is spent or zero, so calls get budget_spent"`
	Limits    []CustomerLimit `json:"limits" doc:"Every limit that applies, also before the customer's first call"`
}

// CustomerLimit is the state of one limit of a customer. Amounts are in the unit of the limit.
type CustomerLimit struct {
	Limit       string    `json:"limit" doc:"Name of the limit's field, such as money_per_month"`
	Amount      float64   `json:"amount"`
	Overridden  bool      `json:"overridden,omitempty" doc:"The amount comes from the customer's override"`
	Spent       float64   `json:"spent" doc:"Charged for recorded calls; a call is recorded about half a second after it ends. For calls_at_once, the slots that nodes hold"`
	Unaccounted float64   `json:"unaccounted,omitempty" doc:"Held by nodes that are unreachable or lost their call journal; it counts as spent"`
	Remaining   float64   `json:"remaining" doc:"The amount less the spent and unaccounted amounts; never negative"`
	Until       time.Time `json:"until,omitzero" doc:"Time when the limit resets"`
}
