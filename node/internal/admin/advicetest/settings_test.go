//go:build e2e

package advicetest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var settingCases = []adviceCase{
	{"quotas", single, quotas},
	{"tokens", secure, tokens},
	{"webhooks", secure, webhooks},
	{"credentials", secure, credentials},
	{"unnamed calls", secure, unnamedCalls},
	{"lost budget share", nodetest.Options{Secure: true}, lostBudgetShare},
	{"spent customer", secure, spentCustomer},
	{"rules", single, rules},
	{"old certificate", single, oldCertificate},
	{"git hook", single, gitHook},
}

func quotas(o *operator) {
	o.run("quorate fleet put '*' --max-waiting-tasks 1 --max-stored-bytes 10000")
	large := webJob
	large.Input = fmt.Appendf(nil, "%q", strings.Repeat("x", 8500))
	o.Submit(large)
	o.ok(o.Admin.PutSchedule(o.ctx, api.Schedule{Name: "s", FleetID: "web", Cron: "@every 1m", Task: webJob}))
	o.warned("schedules")
	o.follow("schedule get").shows("quota_exceeded")
	o.warned("waiting_quota")
	o.follow("fleet put", "N", "100")
	o.cured("waiting_quota")
	o.warned("storage_quota") // the advice has kept the rest of the default quota
	o.follow("fleet put", "N", "1000000")
	o.cured("storage_quota")
	o.cured("schedules")
}

func tokens(o *operator) {
	o.run("quorate token create --name worker --role agent --fleet web --agent 'w-*' --ttl 200s")
	o.warned("token expiry")
	o.follow("token create")
	if o.doctor("token expiry").text != "" {
		o.t.Errorf("the warning remains: %s", o.advice)
	}

	ann := o.ClientIn("web", "ann", api.RoleAdmin)
	o.ClientIn("web", "bob", api.RoleAdmin)
	o.ok(ann.PutSchedule(o.ctx, api.Schedule{Name: "nightly", Cron: "@daily", Task: webJob}))
	o.run("quorate token revoke ann")
	o.warned("offboarding")
	o.follow("token revoke", "NAME", "bob")
	o.cured("offboarding")
	o.run("quorate schedule get nightly --fleet web")
}

func webhooks(o *operator) {
	var status atomic.Int32
	status.Store(http.StatusOK)
	var accepted atomic.Value // the last body
	url, _ := o.Mock(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status.Load() == http.StatusOK {
			body, _ := io.ReadAll(r.Body)
			accepted.Store(string(body))
		}
		w.WriteHeader(int(status.Load()))
	}))
	reject := func(code int32, wait time.Duration, check string) (id string) {
		status.Store(code)
		id = o.Submit(webJob)
		o.Advance(wait)
		o.warned(check)
		status.Store(http.StatusOK)
		return id
	}
	redeliver := func(id string) {
		o.follow("webhook redeliver")
		o.Advance(10 * time.Second)
		printed{o.t, fmt.Sprint(accepted.Load())}.shows(id)
	}
	o.run("quorate webhook add w " + url + " --fleet web --target 'j*'")
	o.warned("filter of webhook w")
	o.follow("webhook add", "URL", url)
	o.cured("filter of webhook w")
	o.run("quorate webhook list --json").shows(`"fleet_id": "web"`)

	o.run("quorate webhook add w " + url + " --state ready --retry-for 10m")
	id := reject(http.StatusInternalServerError, 6*time.Minute, "webhook w")
	o.follow("webhook failed").shows("500")
	o.follow("webhook test")
	status.Store(http.StatusInternalServerError)
	o.Advance(10 * time.Minute)
	status.Store(http.StatusOK)
	o.warned("dead letters of webhook w")
	o.follow("webhook failed").shows("500")
	redeliver(id)
	o.cured("dead letters of webhook w")
	reject(http.StatusInternalServerError, 15*time.Minute, "dead letters of webhook w")
	o.follow("webhook discard")
	o.cured("dead letters of webhook w")

	redeliver(reject(http.StatusGone, time.Minute, "webhook w"))
	o.cured("webhook w")
	reject(http.StatusGone, time.Minute, "webhook w")
	o.follow("webhook remove")
	o.cured("webhook w")
}

// modelProvider stores the credential llm, and returns a function that calls it through the last node.
func modelProvider(o *operator, busy *atomic.Bool) (call func(wantStatus int)) {
	url, _ := o.Mock(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if busy.Swap(false) {
			w.Header().Set("Retry-After", "7200")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		fmt.Fprint(w, `{"model":"m","usage":{"prompt_tokens":1000,"completion_tokens":1000}}`)
	}))
	o.write("secret", "a-secret-of-the-provider")
	o.run("quorate fleet put web")
	o.run("quorate credential put llm --origin " + url + " --header 'Key: @-' --allow 'POST /**' --fleet web --while registered < secret")
	token := o.Token(api.NewToken{Name: "caller", Roles: []string{api.RoleAgent}, FleetID: "web", Agents: []string{"caller"}})
	n := o.Nodes[len(o.Nodes)-1]
	return func(want int) {
		o.t.Helper()
		o.ok(n.ClientWith(token).Register(o.ctx, o.Manifest("caller", "run:job")))
		if got, body := n.Fetch("POST", "/v1/proxy/llm/v1/chat/completions", token, `{"model":"m","max_tokens":1}`); got != want {
			o.t.Fatalf("the call returned %d, want %d: %s", got, want, body)
		}
	}
}

func credentials(o *operator) {
	var busy atomic.Bool
	call := modelProvider(o, &busy)
	o.warned("credentials of open fleets")
	o.follow("fleet close", "FLEET", "web")
	o.cured("credentials of open fleets")

	r := o.Nodes[0].Router()
	var restored ledger.CredentialPut
	r.Control.View(func(c *ledger.Control) { restored.Credential = *c.Credentials()[0] })
	restored.Sealed = make([]byte, len(restored.Sealed)) // like a secret under another cluster key
	r.Do(o.ctx, 0, []ledger.Command{&restored})
	o.warned("credentials")
	o.follow("credential put", "NAME", "llm", "FILE", "secret")
	o.cured("credentials")

	call(http.StatusOK)
	o.warned("metering of credential llm")
	o.follow("credential put", "API", "openai")
	o.cured("metering of credential llm")

	busy.Store(true)
	call(http.StatusTooManyRequests)
	o.warned("rate limit of credential llm")
	o.follow("credential put")
	call(http.StatusOK)

	o.Advance(5 * time.Second) // nodes record their calls in batches
	o.run("quorate budget set monthly --credential llm --fleet web --money-per-month 1")
	o.warned("unpriced models of budget monthly")
	o.follow("credential put", "MODEL=IN/OUT", "m=450/450")
	o.cured("unpriced models of budget monthly")
	o.warned("budgets") // the price also applies to the earlier calls
	o.follow("budget list").shows("monthly")
	o.follow("budget costs").shows("caller")
}

func unnamedCalls(o *operator) {
	call := modelProvider(o, new(atomic.Bool))
	o.run("quorate budget set each --credential llm --fleet web --money-per-task 1")
	o.warned("unnamed calls of credential llm")
	o.follow("credential put")
	o.cured("unnamed calls of credential llm")
	call(http.StatusForbidden)
}

func lostBudgetShare(o *operator) {
	call := modelProvider(o, new(atomic.Bool))
	o.run("quorate budget set monthly --money-per-month 100")
	call(http.StatusOK)
	o.Nodes[2].Kill()
	o.Leader(0)
	o.warned("budget shares")
	o.follow("budget list").shows("unaccounted")
}

func spentCustomer(o *operator) {
	modelProvider(o, new(atomic.Bool))
	o.run("quorate credential put llm --model-api openai --price m=450/450 --keep")
	o.run("quorate budget set plans --fleet web --each-customer --money-per-month 0.5")
	token := o.Token(api.NewToken{Name: "backend", Roles: []string{api.RoleSubmitter, api.RoleAgent}, FleetID: "web", Agents: []string{"caller"}})
	o.ok(o.Nodes[0].ClientWith(token).Register(o.ctx, o.Manifest("caller", "run:job")))
	status, body := o.Nodes[0].Fetch("POST", "/v1/proxy/llm/v1/chat/completions", token, `{"model":"m","max_tokens":1}`, "X-Quorate-Customer", "cus_81")
	if status != http.StatusOK {
		o.t.Fatalf("the call returned %d: %s", status, body)
	}
	o.warned("budgets of customers")
	o.follow("budget list").shows("cus_81")
	o.follow("budget override", "NAME", "plans", "CUSTOMER", "cus_81", "AMOUNT", "5")
	o.cured("budgets of customers")
}

func rules(o *operator) {
	bind := func(text string) {
		pack := must(o.Admin.PutPack(o.ctx, text, ""))(o.t)
		o.ok(o.Admin.BindFleet(o.ctx, "eu", []string{pack.Name}, ""))
	}
	lenient, _ := node.ExamplePackNamed("gdpr-basics@1.0.0")
	bind(string(lenient))
	o.warned("lenient rule packs")
	bind(o.follow("compliance example", "NAME", "gdpr-basics").text)
	o.cured("lenient rule packs")

	unreadable := &ledger.DocumentPut{Name: ledger.ClassGate + "/g", Text: []byte(`{"expression":7}`)} // as from a later release
	o.Nodes[0].Router().Do(o.ctx, 0, []ledger.Command{unreadable})
	o.warned("gate g")
	o.follow("gate remove", "NAME", "g")
	o.cured("gate g")
}

func gitHook(o *operator) {
	o.run("git init")
	o.run("quorate hook install-git")
	for _, damage := range []string{"chmod -x", "rm"} {
		o.run(damage + " .git/hooks/pre-commit")
		o.doctor("git hook")
		o.follow("hook install-git")
		if o.doctor("git hook").text != "" {
			o.t.Errorf("after %s, the warning remains: %s", damage, o.advice)
		}
	}
}

func oldCertificate(o *operator) {
	o.StartWorker(o.Admin, client.WorkConfig{Manifest: o.Manifest("w", "run:job"),
		Handler: func(context.Context, *client.Task) (any, error) { return 1, nil }})
	o.AwaitState(o.Submit(job), "completed")
	r := o.Nodes[0].Router()
	old := &ledger.Certify{Agent: "w", Tier: ledger.TierReady, LifeMillis: time.Hour.Milliseconds()} // as before ledger format 3
	r.Control.View(func(c *ledger.Control) {
		c.EachAgent(func(_ int, a *ledger.Agent) { old.Incarnation = a.Incarnation })
	})
	r.Do(o.ctx, 0, []ledger.Command{old})
	o.warned("certification")
	var cases strings.Builder
	for i := range 20 {
		fmt.Fprintf(&cases, `{"action":"run","target":"job","input":%d,"expect":1}`+"\n", i)
	}
	o.write("cases.jsonl", cases.String())
	o.run(o.command("agent test", "ID", "w") + " --cases cases.jsonl")
	o.cured("certification")
}
