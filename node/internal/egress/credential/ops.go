package credential

import (
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Credentials and budgets"}

// Operations on credentials and budgets.
var (
	_ = ops.Declare(Ops, "put_credential", "PUT /v1/credentials/{name}", "Store or replace a secret that agents can use through /v1/proxy/{name}/ but cannot read. Requires a cluster key.",
		ops.Operate, ops.InFleet("FleetID"), (*Credentials).Put, ops.Decoder(decodeSecret))
	_ = ops.Declare(Ops, "list_credentials", "GET /v1/credentials", "List credentials, without their secrets.",
		ops.Operate, ops.ByHandler, ops.NoInput((*Credentials).List))
	_ = ops.Declare(Ops, "get_credential", "GET /v1/credentials/{name}", "Get a credential, without its secret.",
		ops.Operate, ops.ByHandler, (*Credentials).Get)
	_ = ops.Declare(Ops, "get_model_price", "GET /v1/credentials/{name}/price", "Get the price that applies to a model when it is called with a credential.",
		ops.Operate, ops.ByHandler, (*Credentials).Price)
	_ = ops.Declare(Ops, "get_built_in_price", "GET /v1/prices", "Get a model's price from the built-in table. The source is fallback if the table does not have the model.",
		ops.View, ops.ByHandler, (*Credentials).BuiltInPrice)
	_ = ops.Declare(Ops, "remove_credential", "DELETE /v1/credentials/{name}", "Delete a credential.",
		ops.Operate, ops.ByHandler, ops.NoOutput((*Credentials).Remove))
	_ = ops.Declare(Ops, "put_budget", "PUT /v1/budgets/{name}", "Create or update a budget, which sets rate, concurrency, daily, monthly and per-task limits on proxied calls. Changing a limit does not reset its usage.",
		ops.Operate, ops.InFleet("FleetID"), (*Credentials).PutBudget, ops.Client("PutBudget"))
	_ = ops.Declare(Ops, "list_budgets", "GET /v1/budgets", "List budgets and their usage.",
		ops.View, ops.ByHandler, ops.NoInput((*Credentials).BudgetList), ops.Client("Budgets"))
	_ = ops.Declare(Ops, "remove_budget", "DELETE /v1/budgets/{name}", "Delete a budget.",
		ops.Operate, ops.ByHandler, ops.NoOutput((*Credentials).RemoveBudget), ops.Client("RemoveBudget"))
	_ = ops.Declare(Ops, "get_customer_budget", "GET /v1/budgets/{name}/customers/{id}", "Get a customer's spending and remaining amounts in a budget with each_customer, also before the customer's first call.",
		ops.View, ops.ByHandler, (*Credentials).getCustomer)
	_ = ops.Declare(Ops, "put_budget_override", "PUT /v1/budgets/{name}/customers/{id}", "Replace one customer's amounts in a budget with each_customer. Omitted amounts follow the budget, and zero refuses every call. The usage is kept.",
		ops.Operate, ops.ByHandler, (*Credentials).putOverride)
	_ = ops.Declare(Ops, "remove_budget_override", "DELETE /v1/budgets/{name}/customers/{id}", "Delete a customer's override, if there is one. The usage is kept.",
		ops.Operate, ops.ByHandler, ops.NoOutput((*Credentials).removeOverride))
	_ = ops.Declare(Ops, "get_no_customer_budget", "GET /v1/budgets/{name}/no-customer", "Get the spending and remaining amounts of the account that the calls without a customer share.",
		ops.View, ops.ByHandler, (*Credentials).getShared)
	_ = ops.Declare(Ops, "put_no_customer_override", "PUT /v1/budgets/{name}/no-customer", "Replace the amounts of the account that the calls without a customer share.",
		ops.Operate, ops.ByHandler, (*Credentials).putSharedOverride)
	_ = ops.Declare(Ops, "remove_no_customer_override", "DELETE /v1/budgets/{name}/no-customer", "Delete the override of the calls without a customer, if there is one.",
		ops.Operate, ops.ByHandler, ops.NoOutput((*Credentials).removeSharedOverride))
	_ = ops.Declare(Ops, "list_charges", "GET /v1/charges", "List the proxied calls that were charged an estimate, newest first.",
		ops.View, ops.ByHandler, ops.NoInput((*Credentials).Charges), ops.Client("Charges"))
	_ = ops.Declare(Ops, "adjust_charge", "PUT /v1/charges/{id}", "Replace the amounts of a charge in the costs and in its budgets, with an audit record.",
		ops.Operate, ops.ClusterWide, ops.NoOutput((*Credentials).AdjustCharge), ops.Client("AdjustCharge"))
	_ = ops.Declare(Ops, "correct_costs", "PUT /v1/costs", "Replace the cost of one day's calls to a model in the costs and budgets, with an audit record.",
		ops.Operate, ops.ClusterWide, (*Credentials).CorrectCosts, ops.Client("CorrectCosts"))
	CostsOp = ops.Declare(Ops, "list_costs", "GET /v1/costs", "List the cost of proxied calls by day, fleet, credential, model, agent, task or customer, with the total of all pages.",
		ops.View, ops.InFleet("FleetID"), (*Credentials).Costs, ops.Client("Costs"))
)

// decodeSecret decodes a body that errors must never quote. It ignores the read-only fields of a listed
// credential, so that one can be put back.
func decodeSecret(b []byte, into *api.NewCredential) error {
	var body struct {
		api.NewCredential
		ListedName string    `json:"name"`
		PutBy      string    `json:"put_by"`
		PutAt      time.Time `json:"put_at"`
		Problem    string    `json:"problem"`

		BuiltInPrices  string   `json:"built_in_prices"`
		UnpricedModels []string `json:"unpriced_models"`
		PriceWarning   string   `json:"price_warning"`

		Holds   []api.CredentialHold `json:"holds"`
		Warning string               `json:"warning"`
	}
	if err := fastjson.Strict(b, &body); err != nil {
		return problem.MalformedCredential.Errorf("the body is not valid JSON, or has an unknown field or a field of the wrong type")
	}
	*into = body.NewCredential
	return nil
}
