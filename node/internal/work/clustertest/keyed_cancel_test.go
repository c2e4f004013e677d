//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestBulkCancelCoversUnreadMessages(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		var last api.KeyedReceipt
		for n := range 30 {
			last = sendChat(c, fmt.Sprint(n))
		}
		h := take(c, "a", "chat:user")
		var others []api.KeyedSend
		for n := range 24 {
			m := chatMessage(fmt.Sprint(n))
			m.Key = fmt.Sprint("other-", n%8)
			m.Task.Target = "guest"
			others = append(others, m)
		}
		sendChatBatch(c, others)
		count := func(f api.TaskFilter) api.BulkResult {
			return must(c.Admin.Bulk(t.Context(), f, api.BulkRequest{Verb: api.BulkCancel, DryRun: true}, nil))(t)
		}
		expect(t, "the count for one ID", count(api.TaskFilter{ID: h.TaskID}).Matched, 1)
		expect(t, "the count for one target", count(api.TaskFilter{Target: "user"}).Matched, 30)
		f := api.TaskFilter{Action: "chat"}
		plan := count(f)
		expect(t, "the count", plan.Matched, 54)
		expect(t, "the unread messages", plan.Messages, 45)

		h.complete("1") // the next run is created after the count
		sendChat(c, "100")
		c.Leader(1).Kill()
		r := api.BulkRequest{Verb: api.BulkCancel, Cutoff: plan.Cutoff}
		expectBulk(t, c.Admin, f, r, "53")
		expectBulk(t, c.Admin, f, r, "0")
		reply := must(c.Admin.KeyedOutcome(t.Context(), chatKey, last.Message, 0))(t)
		expect(t, "the reply to a cancelled message", reply.Task.State, "cancelled")
		expect(t, "the remaining work", count(f).Matched, 1)
		h = take(c, "b", "chat:user")
		expect(t, "the later message", h.readMessage(1), "100")
		h.complete("2")
		must(c.Admin.Retry(t.Context(), reply.TaskID))(t)
		h = take(c, "b", "chat:user")
		expect(t, "the retried message", string(h.Input)+" "+h.readMessage(1), "2 29")
	})
}

func TestKeyedDeleteCancelsUnreadMessages(t *testing.T) {
	for _, erase := range []bool{false, true} {
		onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
			for n := range 20 {
				sendChat(c, fmt.Sprint(n))
			}
			take(c, "a", "chat:user").complete("1")
			h := take(c, "a", "chat:user")
			h.readMessage(1)
			h.save(child("part", "1"))
			in := api.KeyedDelete{Capability: chatKey.Capability, Key: chatKey.Key, Erase: erase, Cancel: !erase, Reason: "request 114"}
			expect(t, "the result", must(c.Admin.DeleteKeyed(t.Context(), in))(t), api.KeyedDeleted{Deleted: true, Cancelled: 19})
			expect(t, "the keys", len(must(c.Admin.ListKeyed(t.Context(), api.KeyedFilter{}))(t).Keys), 0)
			for _, run := range must(c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "chat"}))(t).Tasks {
				expect(t, "erased", run.Erased, erase)
			}
			cited := map[string]int{}
			for _, verb := range []string{ledger.VerbKeyDelete, ledger.VerbErase} {
				for _, r := range must(c.Admin.Audit(t.Context(), api.AuditFilter{Verb: verb, Shard: -1}))(t).Records {
					if strings.Contains(r.Detail, in.Reason) {
						cited[verb]++
					}
				}
			}
			expect(t, "the deletions that cite the reason", cited[ledger.VerbKeyDelete], 1)
			expect(t, "every erased run cites the reason", cited[ledger.VerbErase] == 20, erase)
			c.VerifyLedgers()
		})
	}
}
