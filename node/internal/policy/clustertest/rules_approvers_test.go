//go:build integration

package clustertest_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const allowApprovers = "on_violation: require_approval\n  allowed_approvers: "

func TestRuleNamesItsApprovers(t *testing.T) {
	for _, validation := range []string{"input.ticket, exists: true", "approvers, greater_than: 0"} {
		t.Run(validation, func(t *testing.T) {
			inTeam(t, func(w *team) {
				ctx := w.t.Context()
				cfo := w.ClientIn("pay", "cfo", api.RoleApprover)
				early, asking, plain := w.spec("deploy"), w.spec("deploy"), w.spec("deploy")
				early.Approval = json.RawMessage(`{}`)
				asking.Approval = early.Approval
				approved := w.submit(w.ann, early)
				w.ok(w.sam.Approve(ctx, approved, api.Judgement{}))
				w.ok(w.Admin.PutPack(ctx, strings.Replace(pack("named", "", allowApprovers+"[cfo, ceo]"), "input.ticket, exists: true", validation, 1), ""))
				w.ok(w.Admin.BindFleet(ctx, "pay", []string{"named@1"}, ""))
				namesake := w.mint(w.sam, "ceo", api.RoleApprover)
				for id, s := range map[string]api.TaskSpec{approved: early, w.submit(w.ann, asking): asking, w.submit(w.ann, plain): plain} {
					a := w.hold(w.agent, s)
					if a.TaskID != "" {
						w.t.Fatalf("%s started without a named approver", s.Target)
					}
					w.ExpectCode("not_an_approver", nodetest.Err(w.sam.Approve(ctx, id, api.Judgement{})))
					w.ExpectCode("not_an_approver", nodetest.Err(namesake.Approve(ctx, id, api.Judgement{})))
					w.ok(cfo.Approve(ctx, id, api.Judgement{}))
					if a.next().TaskID != id {
						w.t.Errorf("%s did not start after its approval", s.Target)
					}
				}
				for _, impossible := range []string{`{"allowed":["sam"]}`, `{"approvers":3}`} {
					asking.Approval = json.RawMessage(impossible)
					w.ExpectCode("rule_violated", nodetest.Err(w.ann.Submit(ctx, asking)))
				}
				asking.Approval = json.RawMessage(`{"approvers":2}`)
				requester := w.ClientIn("pay", "cfo", api.RoleSubmitter)
				w.ExpectCode("rule_violated", nodetest.Err(requester.Submit(ctx, asking)))
			})
		})
	}
}

func TestInvalidApproverLists(t *testing.T) {
	inTeam(t, func(w *team) {
		for effect, want := range map[string]string{
			"allowed_approvers: [cfo]":               "requires on_violation",
			allowApprovers + "[]":                    "has length 0",
			allowApprovers + "[cfo]\n  approvers: 2": "want 2 to",
			allowApprovers + "[cfo, cfo]":            "twice",
			allowApprovers + "['c*']":                "exact name",

			allowApprovers + "[" + strings.Repeat("a,", ledger.MaxAllowed) + "a]": "want 1 to",
		} {
			if _, err := w.Admin.PutPack(w.t.Context(), pack("named", "", effect), ""); err == nil || !strings.Contains(err.Error(), want) {
				w.t.Errorf("%q: got %v, want %q", effect, err, want)
			}
		}
	})
}
