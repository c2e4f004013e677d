//go:build integration

package clustertest_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const paymentDocument = `
atp_version: "1.0.0-draft"
action_id: act-1
idempotency_key: invoice-7
guarantee_level: atp-3
agent_id: payer
human_approver: ann
action: {verb: pay, target: invoice, parameters: {amount: 5}}
reversible: true
rollback: {verb: refund}
compliance: {regulation_refs: [PSD2], data_classification: internal, sign_off_by: null}
result: {state: COMPLETED}
`

func TestActionDocument(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		token := c.Token(api.NewToken{Name: "bob", FleetID: "default", Roles: []string{api.RoleSubmitter}})
		post := func(document string, want int, parts ...string) (got nodetest.Object) {
			t.Helper()
			status, body := n.Fetch("POST", "/wwa/v1/actions", token, document)
			if err := json.Unmarshal([]byte(body), &got); err != nil || status != want {
				t.Fatalf("status %d, want %d: %s", status, want, body)
			}
			for _, part := range parts {
				if !strings.Contains(body, part) {
					t.Errorf("%s lacks %s", body, part)
				}
			}
			return got
		}
		for old, bad := range map[string]string{"1.0.0": "2.0.0", "verb: pay,": "", "atp-3": "atp-4", "{verb: refund}": "null", "[PSD2]": "["} {
			post(strings.Replace(paymentDocument, old, bad, 1), 422)
		}
		for field, typo := range map[string]string{"human_approver": "human_aprover", "guarantee_level": "guaranteeLevel", "sign_off_by": "signoff_by", "parameters": "paramters"} {
			post(strings.Replace(paymentDocument, field, typo, 1), 422, typo, field)
		}
		timed := "action_id: timed\naction: {verb: a, target: b}\nticket: 7\ndeadline: "
		deadline := time.Now().Add(time.Minute)
		post(timed+deadline.Format(time.DateTime), 422, "time zone")
		post(timed+deadline.Format(time.RFC3339), 201)
		c.Advance(2 * time.Minute)
		for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05-07:00", "2006-01-02T15:04:05-0700"} {
			post(timed+deadline.Format(layout), 200, `"state":"FAILED"`)
		}
		post(`{"action_id":"2","guarantee_level":"ATP-3","action":{"verb":"a","target":"b"},"rollback":{"verb":"c"}}`, 201, "awaiting_approval")
		id := post(paymentDocument, 201, `"state":"INTENDED"`, `"human_approver":null`).At("task_id")
		own := post(strings.NewReplacer("ann", "bob", "invoice-7", "other").Replace(paymentDocument), 201).At("task_id")
		if status, body := n.Fetch("POST", "/v1/tasks/"+own+"/approve", token, "{}"); status != 403 {
			t.Errorf("the submitter approves after naming itself: %d %s, want 403", status, body)
		}

		ann, _ := n.ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleApprover}})
		c.ExpectCode("", nodetest.Err(ann.Approve(t.Context(), id, api.Judgement{})))
		c.Register("payer", "pay:invoice", "refund:invoice")
		n.MustComplete("payer", n.MustLease("payer"), `{"receipt":9}`)
		page, err := c.Admin.Audit(t.Context(), api.AuditFilter{TaskID: id, Shard: -1})
		c.ExpectCode("", err)
		last := page.Records[len(page.Records)-2:]
		post(paymentDocument, 200, `"result_state":"COMPLETED"`, `"confirmation":{"receipt":9}`, `"human_approver":"ann"`, `"action_id":"act-1"`,
			`"retry_count":0`, `["PSD2"]`, `"atp-3"`, `"previous_hash":"sha256:`+last[0].Hash, `"hash":"sha256:`+last[1].Hash)
		resent := strings.NewReplacer("act-1", "act-2\nsession_id: later", "sign_off_by", "audit_trail_id: a2, sign_off_by").Replace(paymentDocument)
		post(resent, 200, id, `"action_id":"act-1"`, `"confirmation":{"receipt":9}`)
		for _, other := range []string{strings.Replace(resent, "amount: 5", "amount: 6", 1), resent + "ticket: 8"} {
			post(other, 422, "idempotency_key_reused")
		}

		c.ExpectCode("", nodetest.Err(c.Admin.Rollback(t.Context(), id, "", "a mistake")))
		n.MustComplete("payer", n.MustLease("payer"), "true")
		post(paymentDocument, 200, `"state":"ROLLED_BACK"`)
	})
}

func TestMCPWithTrailingSlash(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		for token, want := range map[string]int{c.AdminToken: 200, "": 401} {
			status, body := c.Nodes[0].Fetch("POST", "/mcp/", token, `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`,
				"Content-Type", "application/json", "Accept", "application/json, text/event-stream")
			if status != want {
				t.Errorf("status %d, want %d: %.200s", status, want, body)
			}
		}
	})
}

// A client that validates its arguments would refuse a released call if the schema required more.
func TestSubmitTaskRequiresOnlyItsReleasedArguments(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		_, body := c.Nodes[0].Fetch("POST", "/mcp", c.AdminToken, `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`,
			"Content-Type", "application/json", "Accept", "application/json, text/event-stream")
		if want := `"required":["do","key"]`; !strings.Contains(body, want) {
			t.Errorf("no tool has %s: %s", want, body)
		}
	})
}
