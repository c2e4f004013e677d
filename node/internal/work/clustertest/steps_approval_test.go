//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestSelfApprovalIsRejectedAfterTheParentIsEvicted(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		must(c.Admin.SetRetention(t.Context(), api.Retention{FleetID: "default", TasksMillis: 60_000, KeysMillis: 60_000}))(t)
		requester, approver := c.Nodes[0].ClientWith(c.Token(api.NewToken{Name: "requester", Roles: []string{"submitter", "approver"}})), c.ClientIn("", "lead", "approver")
		must(requester.Submit(t.Context(), job))(t)
		h, detached := take(c, "a", "run:job"), payment("pay", "")
		detached.Detached = true
		pay := h.save(detached)[0].TaskID
		h.complete("1")
		c.Advance(10 * time.Minute)
		c.ExpectCode("task_not_found", nodetest.Err(c.Nodes[0].Task(t.Context(), h.TaskID, 0)))
		c.ExpectCode("self_approval", nodetest.Err(requester.Approve(t.Context(), pay, api.Judgement{})))
		must(approver.Approve(t.Context(), pay, api.Judgement{}))(t)
	})
}
