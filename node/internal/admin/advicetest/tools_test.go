//go:build e2e

package advicetest_test

import (
	"net/http"

	"github.com/quorate/quorate/node/api"
)

func init() {
	taskCases = append(taskCases, adviceCase{"tool approval", secure, toolApproval})
}

const refundPack = `pack: crm
version: "1"
rules:
  - id: large-refund
    trigger: {verbs: ["crm:refund"]}
    validations: [{field: input.amount, less_than: 100}]
    on_violation: require_approval
    message: a person approves large refunds
`

func toolApproval(o *operator) {
	url, _ := o.Mock(http.NotFoundHandler())
	o.write("secret", "a-secret-of-the-server")
	o.run("quorate credential put crm --mcp --origin " + url + " --header 'Key: @-' --allow '* /mcp' < secret")
	o.ok(o.Admin.PutPack(o.ctx, refundPack, ""))
	o.ok(o.Admin.BindFleet(o.ctx, api.DefaultFleet, []string{"crm@1"}, ""))

	shop := o.Token(api.NewToken{Name: "shop", Roles: []string{api.RoleSubmitter}}) // nobody approves their own task
	o.ok(o.Nodes[0].ClientWith(shop).Submit(o.ctx, job))
	held := o.take(job.Action, job.Target)
	token := o.Token(api.NewToken{Name: "worker", Roles: []string{api.RoleAgent}, Agents: []string{held.agent}})
	const call = `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"refund","arguments":{"amount":54321}}}`
	o.Nodes[0].Fetch("POST", "/v1/proxy/crm/mcp", token, call, "X-Quorate-Task", held.TaskID)
	o.why(held.settle(api.Settlement{Verdict: api.VerdictUnknown, Error: "the tool failed"}))
	o.follow("task get").shows("54321")
	o.follow("task approve")
	o.completes(held.TaskID)
}
