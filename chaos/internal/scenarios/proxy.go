package scenarios

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// A fault can make the proxy refuse any call for a while. These scripts therefore repeat a call until it has the expected
// response, and compare the requests that have reached the origin with those that were allowed.

const (
	blocked   = "blocked" // a customer whose override is zero
	ampleCost = 1e9       // in tokens
	// checkRoute precedes the credential in the path of a wait check.
	checkRoute = "~check/"
)

// putPlans stores a budget for each customer of the fleet, under which the customer blocked may spend nothing. Store
// the credential later, so that no node knows it without the budget.
func (s *scenario) putPlans(credential string, tokens uint64) {
	must(s.admin.PutBudget(s.ctx, api.Budget{Name: s.fleet, FleetID: s.fleet, Credential: credential, EachCustomer: true, MonthTokens: tokens}))
	s.overridePlan(blocked, 0)
}

func (s *scenario) overridePlan(customer string, tokens uint64) {
	must(s.admin.PutBudgetOverride(s.ctx, s.fleet, customer, api.BudgetOverride{MonthTokens: &tokens}))
}

// proxyCaller is the sender of proxied calls. It may name no customer.
type proxyCaller struct {
	s               *scenario
	token, customer string
}

// backend returns a caller with a new token of the fleet.
func (s *scenario) backend(name string, roles ...string) proxyCaller {
	token := must(s.admin.CreateToken(s.ctx, api.NewToken{Name: s.ownName(name), Roles: roles, FleetID: s.fleet}))
	return proxyCaller{s: s, token: token.Token}
}

func (p proxyCaller) naming(customer string) proxyCaller {
	p.customer = customer
	return p
}

// request returns a request for a path below the proxy's prefix.
func (p proxyCaller) request(path, body string) plainRequest {
	header := http.Header{"Authorization": {"Bearer " + p.token}, "Accept": {"application/json, text/event-stream"}}
	if p.customer != "" {
		header.Set("X-Quorate-Customer", p.customer)
	}
	return plainRequest{method: http.MethodPost, path: "/v1/proxy/" + path, body: body, header: header}
}

// call returns the code of a response, followed by its header Quorate-Wait-Check if it has one.
func (p proxyCaller) call(path, body string) string {
	response := p.s.sendPlain(p.request(path, body))
	return strings.TrimSpace(response.code + " " + response.header.Get("Quorate-Wait-Check"))
}

// expect repeats a call until it has the wanted outcome.
func (p proxyCaller) expect(subject, path, body, want string) {
	p.s.eventually(subject, func() any { return p.call(path, body) }, want)
}

// directCall lets a web server call a model for customers, until one has spent the plan and gets an override.
func (s *scenario) directCall() {
	s.putPlans("", callTokens)
	model := s.putModel("mock=0/1000")
	path := model + chatPath
	web := s.backend("web", api.RoleAgent, api.RoleSubmitter)
	ann := web.naming("ann")
	s.backend("worker", api.RoleAgent).naming("bob").expect("a worker that names a customer", path, chat("worker", ""), "role_missing")
	web.naming(blocked).expect("a call with an override of zero", path, chat(blocked, ""), "budget_spent waiting")
	s.eventually("a call beyond the plan, and its check", func() any {
		return []string{ann.call(path, chat("ann", "")), ann.call(checkRoute+path, chat("check", ""))}
	}, []string{"budget_spent waiting", "accepted waiting"})
	others := 0
	s.eventually("another customer's check", func() any {
		others++ // a check takes a share of the customer's plan, and a power cut counts that share as spent
		return web.naming(fmt.Sprint("other", others)).call(checkRoute+path, chat("check", ""))
	}, "accepted over")
	s.overridePlan("ann", ampleCost)
	ann.expect("a check after the override", checkRoute+path, chat("check", ""), "accepted over")
	ann.expect("a call after the override", path, chat("ann", ""), accepted)
	s.eventually("the customers that have costs", func() any {
		ann.call(path, chat("ann", "")) // a power cut may have lost the earlier calls
		var customers []string
		for _, row := range must(s.admin.Costs(s.ctx, api.CostFilter{Credential: model, By: "customer"})).Costs {
			customers = append(customers, row.Customer)
		}
		return customers
	}, "[ann]")
	s.expect("the calls that the provider has served", s.servedBy(model), "[ann]")
}

// mcpSession opens an MCP session for a customer who may spend nothing, from a task and without one.
func (s *scenario) mcpSession() {
	s.putPlans("", ampleCost)
	tools := s.putTools("tools")
	path := tools + mcpPath
	s.serve(func(a *attempt) any {
		task := proxyCaller{s: s, token: a.client.TaskKey(a.Lease)}
		expect := func(subject, path, body, want string) {
			s.eventually(subject, func() any {
				a.renew() // the key ends with the lease
				return task.call(path, body)
			}, want)
		}
		for _, method := range []string{"initialize", "ping", "tools/list"} {
			expect("a task's "+method, path, mcpRequest(method), accepted)
		}
		expect("the check of a task's tool call", checkRoute+path, toolCall("search"), "accepted waiting")
		return true
	})
	id := s.submit("main", forCustomer(blocked))
	web := s.backend("web", api.RoleAgent, api.RoleSubmitter).naming(blocked)
	s.eventually("a list request without a task", func() any {
		return strings.Contains(s.sendPlain(web.request(path, mcpRequest("prompts/list"))).body, "budget_spent")
	}, true)
	s.awaitResult(id, true)
	s.expect("the requests that the server has served", s.servedBy(tools), "[initialize ping tools/list]")
}

// prices charges a call at each service tier, and a transcription. Each has its own customer, and so its own costs.
func (s *scenario) prices() {
	model := s.putModel("mock=0/1000 ultrafast=0/6000 scale=0/2000", "listener=0/0 audio_second=0.1")
	web := s.backend("web", api.RoleAgent, api.RoleSubmitter)
	upload := web.naming("audio").request(model+audioPath, "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\nlistener\r\n--b--")
	upload.header.Set("Content-Type", "multipart/form-data; boundary=b")
	requests := map[string]plainRequest{"audio": upload}
	for _, tier := range []string{"default", "scale", "ultrafast"} {
		requests[tier] = web.naming(tier).request(model+chatPath, chat(tier, tier))
	}
	prices := map[string]string{}
	s.eventually("the customers that have exact costs", func() any {
		for customer, request := range requests {
			if prices[customer] == "" {
				s.sendPlain(request)
			}
		}
		for _, row := range must(s.admin.Costs(s.ctx, api.CostFilter{Credential: model, By: "customer"})).Costs {
			if exact := row.Calls - row.Estimated.Calls; exact > 0 {
				prices[row.Customer] = fmt.Sprint(math.Round(1000*(row.Money-row.Estimated.Money)/float64(exact)) / 1000)
			}
		}
		return slices.Sorted(maps.Keys(prices))
	}, slices.Sorted(maps.Keys(requests)))
	s.expect("the price of one call", prices, "map[audio:3 default:1 scale:2 ultrafast:6]")
}

// brokenOrigin sends a call that the origin receives and does not answer. The error may not deny an effect.
func (s *scenario) brokenOrigin() {
	const failed = "upstream_failed"
	request := s.backend("web", api.RoleAgent, api.RoleSubmitter).naming("ann").request(s.putModel()+brokenPath, "{}")
	request.final = failed
	var response plainResponse
	s.eventually("the error", func() any {
		response = s.sendPlain(request)
		return response.code
	}, failed)
	var problem api.Error
	check(json.Unmarshal([]byte(response.body), &problem))
	s.expect("the error's advice", problem.Retry, api.RetrySameKey)
}
