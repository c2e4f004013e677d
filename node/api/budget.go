package api

import "time"

// Budget limits the rate and cost of proxied calls. It applies to calls that match all of its
// filters.
type Budget struct {
	Name       string      `json:"name,omitempty" doc:"Taken from the path"`
	Credential string      `json:"credential,omitempty" doc:"Match only calls that use this credential"`
	FleetID    string      `json:"fleet_id,omitempty" doc:"Match only calls for this fleet's tasks, or by agents registered in it"`
	Agent      string      `json:"agent,omitempty" doc:"Match only calls by agents with this ID, which may contain * wildcards"`
	Each       bool        `json:"each_agent,omitempty" doc:"Apply the limits to each deployment, or agent without one, separately"`
	Calls      uint64      `json:"calls_per_minute,omitempty"`
	Tokens     uint64      `json:"tokens_per_day,omitempty" doc:"Counted from the usage fields of responses; resets at midnight UTC"`
	Money      float64     `json:"money_per_day,omitempty" doc:"Computed from the credential's prices, or taken from responses"`
	Open       uint64      `json:"calls_at_once,omitempty" doc:"Concurrency limit; further calls are queued, with those for higher-priority tasks first"`
	By         string      `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
	PutAt      *time.Time  `json:"put_at,omitempty"`
	Use        []BudgetUse `json:"use,omitempty" doc:"Usage of each limit in the current minute, day or month, of the 100 tasks that spent most, and of the 100 fullest accounts of customers"`

	MonthTokens uint64  `json:"tokens_per_month,omitempty" doc:"Resets on the first day of the month, UTC"`
	MonthMoney  float64 `json:"money_per_month,omitempty" doc:"Resets on the first day of the month, UTC"`
	TaskTokens  uint64  `json:"tokens_per_task,omitempty" doc:"Limit for each top-level task, or for task_id, with all its descendants and attempts; never resets"`
	TaskMoney   float64 `json:"money_per_task,omitempty" doc:"Limit for each top-level task, or for task_id, with all its descendants and attempts; never resets"`
	TaskID      string  `json:"task_id,omitempty" doc:"Match only calls for this task and its descendants"`

	EachCustomer bool `json:"each_customer,omitempty" doc:"Apply the limits to each customer of fleet_id separately, counted from now. Calls without a customer share one account. Excludes each_agent, task_id and limits per task. Ledger format 9"`

	FleetManaged bool   `json:"fleet_managed,omitempty" doc:"The fleet's administrators may change and delete it. Always true if one of them makes the request"`
	Warning      string `json:"warning,omitempty" doc:"Set if a money budget covers models without a price, and in the response to a put if the budget matches no calls yet"`
}

// BudgetUse is the consumption of one budget limit. Amounts are in the unit of the limit.
type BudgetUse struct {
	Limit   string    `json:"limit" doc:"Name of the limit's field"`
	AgentID string    `json:"agent_id,omitempty" doc:"The deployment or agent, if the budget applies to each separately"`
	Percent int       `json:"percent" doc:"Spent and unaccounted amounts as a percentage of the limit; for calls_at_once, the reserved amount"`
	Until   time.Time `json:"until,omitzero" doc:"Time when the limit resets"`

	TaskID      string  `json:"task_id,omitempty" doc:"Set for a limit per task"`
	Spent       float64 `json:"spent,omitempty" doc:"Charged for recorded calls"`
	Reserved    float64 `json:"reserved,omitempty" doc:"Held by running nodes for calls in flight and future calls"`
	Unaccounted float64 `json:"unaccounted,omitempty" doc:"Held by nodes that are unreachable or lost their call journal; it counts as spent"`

	Customer   string `json:"customer,omitempty" doc:"Set if the budget applies to each customer"`
	NoCustomer bool   `json:"no_customer,omitempty" doc:"This is the account that the calls without a customer share"`
}

// BudgetList is the response to GET /v1/budgets.
type BudgetList struct {
	Budgets []Budget `json:"budgets"`
}

// Charge is a proxied call that was recorded with an estimate, and can be adjusted.
type Charge struct {
	ID         string    `json:"id" doc:"Number of the call's audit record in shard 0"`
	State      string    `json:"state" enum:"pending,estimated,settled" doc:"A pending charge waits for the origin's usage"`
	At         time.Time `json:"at"`
	Credential string    `json:"credential"`
	Model      string    `json:"model,omitempty"`
	FleetID    string    `json:"fleet_id,omitempty"`
	AgentID    string    `json:"agent_id,omitempty"`
	TaskID     string    `json:"task_id,omitempty"`
	TokensIn   uint64    `json:"tokens_in"`
	TokensOut  uint64    `json:"tokens_out"`
	Money      float64   `json:"money"`

	Customer string `json:"customer,omitempty"`
}

// ChargeList is the response to GET /v1/charges.
type ChargeList struct {
	Charges []Charge `json:"charges"`
}

// CostCorrection replaces the cost of one day's calls to a model.
type CostCorrection struct {
	Credential string   `json:"credential"`
	Model      string   `json:"model" doc:"Includes its dated versions"`
	Day        string   `json:"day,omitempty" doc:"YYYY-MM-DD in UTC; default today"`
	Money      *float64 `json:"money,omitempty" doc:"Total of the calls. Defaults to their tokens at the current price, without discounts or fees"`
	Reason     string   `json:"reason" doc:"For the audit log"`
}

// CorrectedCosts is the result of a [CostCorrection].
type CorrectedCosts struct {
	Models []string `json:"models" doc:"As the costs list them"`
	Calls  uint64   `json:"calls"`
	Before string   `json:"money_before" doc:"An exact decimal"`
	After  string   `json:"money_after" doc:"An exact decimal"`
}

// ChargeAdjustment replaces the amounts of a charge. An omitted amount is kept.
type ChargeAdjustment struct {
	Money     *float64 `json:"money,omitempty"`
	TokensIn  *uint64  `json:"tokens_in,omitempty"`
	TokensOut *uint64  `json:"tokens_out,omitempty"`
	Reason    string   `json:"reason" doc:"For the audit log"`
}
