package api

// CostFilter selects and groups the costs of proxied calls. Zero fields match all.
type CostFilter struct {
	AgentID string `query:"agent_id"`
	TaskID  string `query:"task_id"`
	FleetID string `query:"fleet_id"`
	Days    int    `query:"days"` // number of days, including today; 0 means all

	Credential string `query:"credential"`
	Model      string `query:"model"`
	Children   bool   `query:"children"` // with TaskID: include the task's descendants
	From       string `query:"from"`     // first day, as YYYY-MM-DD in UTC
	To         string `query:"to"`       // last day, inclusive
	// By lists the dimensions of a row, separated by commas: day, fleet, credential, model, agent, task, customer.
	// With deployment, AgentID is the deployment of the agents that have one.
	// The default is [DefaultCostDimensions].
	By     string `query:"by"`
	Limit  int    `query:"limit"`  // 1..[MaxPage], 0 = [MaxPage]
	Cursor string `query:"cursor"` // from the previous page
	Top    int    `query:"top"`    // return the Top most expensive rows in one page; excludes Limit and Cursor

	// Customer selects the calls of one customer. An empty name is an error, so that a missing ID cannot select all calls.
	Customer *string `query:"customer"`
}

// DefaultCostDimensions is the default of [CostFilter].By.
const DefaultCostDimensions = "day,fleet,credential,agent,task"

// Cost is the usage of a group of calls. Dimensions that the request does not group by are empty.
type Cost struct {
	Day        string  `json:"day" doc:"YYYY-MM-DD, UTC"`
	Credential string  `json:"credential"`
	AgentID    string  `json:"agent_id"`
	FleetID    string  `json:"fleet_id,omitempty"`
	TaskID     string  `json:"task_id,omitempty"`
	Calls      uint64  `json:"calls"`
	TokensIn   uint64  `json:"tokens_in"`
	TokensOut  uint64  `json:"tokens_out"`
	Money      float64 `json:"money"`

	Model      string   `json:"model,omitempty"`
	MoneyExact string   `json:"money_exact,omitempty" doc:"money as an exact decimal"`
	Estimated  CostPart `json:"estimated,omitzero" doc:"The part whose usage the origin did not report completely"`
	Unpriced   CostPart `json:"unpriced,omitzero" doc:"The part whose model has no price"`
	Remainder  bool     `json:"remainder,omitempty" doc:"The row sums older calls whose task, agent or customer is no longer stored"`

	Customer string `json:"customer,omitempty" doc:"Empty for the calls without a customer"`
}

// CostPart is a part of the calls and the money of a [Cost].
type CostPart struct {
	Calls      uint64  `json:"calls"`
	Money      float64 `json:"money"`
	MoneyExact string  `json:"money_exact"`
}

// CostList is the response to GET /v1/costs, newest day first.
type CostList struct {
	Costs []Cost `json:"costs"`
	Total Cost   `json:"total" doc:"The sum of all pages"`

	NextCursor  string `json:"next_cursor,omitempty"`
	AgentsSince string `json:"agents_since,omitempty" doc:"Set if earlier days are no longer stored by agent. A filter by agent omits them"`
	TasksSince  string `json:"tasks_since,omitempty" doc:"Set if earlier days are no longer stored by task. A filter by task omits them"`

	CustomersSince string `json:"customers_since,omitempty" doc:"Set if earlier days are no longer stored by customer. A filter by customer omits them"`
}
