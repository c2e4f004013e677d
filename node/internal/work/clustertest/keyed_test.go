//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var chatKey = api.KeyRef{Capability: "chat:user", Key: "user/7"}

// chatMessage returns a message whose value is also its idempotency key.
func chatMessage(value string) api.KeyedSend {
	return api.KeyedSend{Task: api.TaskSpec{Action: "chat", Target: "user"}, Key: chatKey.Key, Name: "message", Value: []byte(value), IdempotencyKey: value}
}

func sendChat(c *nodetest.Cluster, value string) api.KeyedReceipt {
	c.T().Helper()
	return must(c.Admin.SendKeyed(c.T().Context(), chatMessage(value)))(c.T())
}

func sendChatBatch(c *nodetest.Cluster, messages []api.KeyedSend) (out api.KeyedVerdicts, status int) {
	status = c.Nodes[0].FetchJSON("POST", "/v1/keyed/sends", string(must(json.Marshal(api.KeyedBatch{Messages: messages}))(c.T())), &out)
	return out, status
}

func chatState(c *nodetest.Cluster) api.KeyedState {
	return must(c.Admin.KeyedState(c.T().Context(), chatKey))(c.T())
}

func (h holder) readMessage(n int) string {
	return string(h.save(api.StepRequest{Name: fmt.Sprint("message#", n), Signal: true})[0].Value)
}

func publishing(name, object string) api.StepRequest {
	return api.StepRequest{Name: name, Value: []byte(object), Publish: true}
}

func TestConversationOutlivesItsRuns(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		first := sendChat(c, "1")
		expect(t, "the open run", sendChat(c, "2").TaskID, first.TaskID)
		sendChat(c, "3")
		h := take(c, "a", "chat:user")
		expect(t, "the lease's key", h.KeptSteps.Key, chatKey.Key)
		expect(t, "the task's key", c.Task(h.TaskID).RunKey, chatKey.Key)
		expect(t, "the first message", h.readMessage(1), "1")
		h.complete("[1]")
		c.RestartAll()
		expect(t, "the repeated send", sendChat(c, "1"), api.KeyedReceipt{Message: first.Message, TaskID: first.TaskID, Duplicate: true})
		failed := take(c, "a", "chat:user")
		expect(t, "the second message", failed.readMessage(1), "2")
		failed.fail("no")
		h = take(c, "a", "chat:user")
		expect(t, "the third run", string(h.Input)+h.readMessage(1), "[1]3")
		must(c.Admin.Retry(t.Context(), failed.TaskID))(t)
		h.complete("[1,3]")
		h = take(c, "a", "chat:user")
		expect(t, "the retried run", string(h.Input)+h.readMessage(1), "[1,3]2")
		h.complete("[1,3,2]")
		expect(t, "the state", string(chatState(c).State), "[1,3,2]")

		open := sendChat(c, "4").TaskID
		c.ExpectCode("key_busy", nodetest.Err(c.Admin.DeleteKeyed(t.Context(), api.KeyedDelete{Capability: chatKey.Capability, Key: chatKey.Key})))
		must(c.Admin.Cancel(t.Context(), open, ""))(t)
		erased := must(c.Admin.DeleteKeyed(t.Context(), api.KeyedDelete{Capability: chatKey.Capability, Key: chatKey.Key, Erase: true}))(t)
		expect(t, "deleted", erased.Deleted, true)
		expect(t, "the erased state", string(chatState(c).State), "")
		for _, run := range []string{first.TaskID, failed.TaskID, open} {
			expect(t, "erased", c.Task(run).Erased, true)
		}
		c.VerifyLedgers()
	})
}

// wakesEveryNode checks that a long poll on each node lasts until the change, and then returns the wanted text.
func wakesEveryNode(c *nodetest.Cluster, path, want string, change func()) {
	c.T().Helper()
	responses := make(chan string, len(c.Nodes))
	for _, n := range c.Nodes {
		c.Go(func(context.Context) {
			_, body := n.Fetch("GET", path+"&wait=30s", "", "")
			responses <- body
		})
	}
	c.Advance(1100 * time.Millisecond)
	expect(c.T(), "the early responses to "+path, len(responses), 0)
	change()
	c.Advance(500 * time.Millisecond)
	expect(c.T(), "the responses to "+path, len(responses), len(c.Nodes))
	for range c.Nodes {
		if body := <-responses; !strings.Contains(body, want) {
			c.T().Errorf("%s: %s, want %s", path, body, want)
		}
	}
}

func TestKeyedWaitsEndOnEveryNode(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.AddNode() // then one node lacks a replica
		c.AwaitPlacement()
		const key = "?capability=chat:user&key=user/7"
		reply := "/v1/keyed/reply" + key + "&message=" + sendChat(c, "1").Message
		h := take(c, "a", "chat:user")
		values := "/v1/tasks/" + h.TaskID + "/values?name=b"
		wakesEveryNode(c, reply, h.TaskID, func() { h.readMessage(1) })
		wakesEveryNode(c, "/v1/keyed/values"+key, `{"a":1}`, func() { h.save(publishing("p", `{"a":1}`)) })
		seen := must(c.Admin.TaskValues(t.Context(), h.TaskID, "", 0, 0))(t).Version
		wakesEveryNode(c, fmt.Sprint(values, "&after=", seen), `{"b":3}`, func() { h.save(publishing("q", `{"a":2,"b":3}`)) })
		h.save(publishing("p", `{"a":1}`))
		c.ExpectCode("invalid_step", nodetest.Err(h.try(publishing("r", "1"))))
		wakesEveryNode(c, reply+"&outcome=true", `"result":7`, func() { h.complete("7") })
		expect(t, "the value after a replay", string(must(c.Admin.KeyedValues(t.Context(), chatKey, "a", 0, 0))(t).Values["a"]), "2")
		plain := start(c)
		wakesEveryNode(c, "/v1/tasks/"+plain.TaskID+"/values?after=0", `"finished":true`, func() { plain.complete("1") })
	})
}

func TestKeyedReplySkipsRunWhereMessageLosesRace(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		const reply = "/v1/keyed/reply?capability=chat:user&key=user/7&message="
		send := func(name, value string) string {
			m := chatMessage(value)
			m.Name = name
			return must(c.Admin.SendKeyed(t.Context(), m))(t).Message
		}
		owner := func(message string) string {
			return must(c.Admin.KeyedReply(t.Context(), chatKey, message, 0))(t).TaskID
		}
		wait := func(name string) api.StepRequest { return api.StepRequest{Name: name, Signal: true} }
		winner, batched := send("a", "1"), send("a", "2")
		readLater, returned := send("b", "3"), send("c", "4")
		h := take(c, "a", "chat:user")
		h.save(wait("c#1"))
		expect(t, "the run before the other waits open", owner(returned), "")
		h.save(wait("b#1"), wait("a#1"), wait("a#2"))
		expect(t, "the oldest message's run", owner(winner), h.TaskID)
		expect(t, "the batched message's run", owner(batched), h.TaskID)
		expect(t, "the racing message's run", owner(returned), "")
		must(h.cl.SaveSteps(t.Context(), h.TaskID, api.StepsRequest{AgentID: h.agent, Epoch: h.Epoch,
			Steps: []api.StepRequest{{Name: "race", Value: []byte(`"a"`)}}, Withdrawn: []string{"b#1", "c#1"}}))(t)
		expect(t, "the winner's run", owner(winner), h.TaskID)
		wakesEveryNode(c, reply+readLater, h.TaskID, func() { h.save(wait("b#1")) })
		wakesEveryNode(c, reply+returned, `"task_id"`, func() {
			h.complete("1")
			h = take(c, "a", "chat:user")
			h.save(wait("c#1"))
		})
		expect(t, "the returned message's run", owner(returned), h.TaskID)
		h.complete("2")
		expect(t, "its reply", string(must(c.Admin.KeyedOutcome(t.Context(), chatKey, returned, 0))(t).Task.Result), "2")
	})
}

func TestBadMessagesChangeNothing(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		type message = api.KeyedSend
		long := strings.Repeat("k", api.MaxKeyBytes+1)
		sendChat(c, "1")
		for code, changes := range map[string][]func(*message){
			"invalid_keyed_request": {
				func(m *message) { m.Key = "" },
				func(m *message) { m.Key = long },
				func(m *message) { m.IdempotencyKey = long },
				func(m *message) { m.StateTTLSeconds = -1 },
				func(m *message) { m.StateTTLSeconds = 4e9 },
				func(m *message) { m.Task.Target = "" },
				func(m *message) { m.Task.Input = m.Value },
				func(m *message) { m.Task.IdempotencyKey = "k" },
				func(m *message) { m.Task.Guarantee = "best_effort" },
				func(m *message) { m.Task.NotBefore = new(time.Now()) },
			},
			"invalid_step":           {func(m *message) { m.Name = "" }},
			"invalid_task":           {func(m *message) { m.Task.Priority = "soon" }},
			"step_too_large":         {func(m *message) { m.Value = fmt.Appendf(nil, "%q", strings.Repeat("x", api.MaxStepValueBytes)) }},
			"idempotency_key_reused": {func(m *message) { m.IdempotencyKey = "1" }},
		} {
			for _, change := range changes {
				m := chatMessage("2")
				change(&m)
				c.ExpectCode(code, nodetest.Err(c.Admin.SendKeyed(t.Context(), m)))
			}
		}
		c.ExpectCode("keyed_message_not_found", nodetest.Err(c.Admin.KeyedReply(t.Context(), chatKey, ledger.KeyMessageID{}.String(), time.Minute)))
		expect(t, "the unread messages", chatState(c).Unread, 1)
		expect(t, "the keys", len(must(c.Admin.ListKeyed(t.Context(), api.KeyedFilter{}))(t).Keys), 1)
	})
}

func TestFullMailboxAndQuotaRefuseOnlyNewMessages(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		var batch []api.KeyedSend
		for i := range ledger.MaxKeyMessages + 1 {
			batch = append(batch, chatMessage(fmt.Sprint(i)))
		}
		_, status := sendChatBatch(c, batch)
		expect(t, "the status of an oversized batch", status, 413)
		sendChatBatch(c, batch[:api.MaxKeyedBatch])
		for _, code := range []string{"mailbox_full", "quota_exceeded"} {
			out, _ := sendChatBatch(c, batch[len(batch)-2:])
			if e := out.Messages[1].Error; !out.Messages[0].Duplicate || e == nil || e.Code != code {
				t.Fatalf("got %+v, want a duplicate and %s", out, code)
			}
			expect(t, "a delay with "+code, out.Messages[1].Error.After > 0, true)
			putQuota(c, api.DefaultFleet, api.FleetQuota{MaxWaitingTasks: 1})
		}
		h := take(c, "a", "chat:user")
		for i := range 5 {
			expect(t, "the next message", h.readMessage(i+1), fmt.Sprint(i))
		}
	})
}

func TestKeyedDeclaration(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "chat:user")
		c.Post("/v1/declarations", `{"agent_id":"a","declarations":[{"action":"chat","target":"user","keyed":true,"state_ttl_seconds":5,"priority":"high"}]}`)
		plain := chatMessage("").Task
		c.ExpectCode("capability_keyed", nodetest.Err(c.Admin.Submit(t.Context(), plain)))
		c.ExpectCode("capability_keyed", nodetest.Err(c.Admin.PutSchedule(t.Context(), api.Schedule{Name: "s", Cron: "@daily", Task: plain})))
		sendChat(c, "1")
		h := take(c, "a", "chat:user")
		expect(t, "the priority", h.Priority, "high")
		c.ExpectCode("capability_keyed", nodetest.Err(h.try(api.StepRequest{Name: "child", Task: &plain})))
		h.complete("1")
		must(c.Admin.Fork(t.Context(), h.TaskID, api.ForkRequest{}))(t)
		take(c, "a", "chat:user").complete("2")
		expect(t, "the state after a fork", string(chatState(c).State), "1")
		c.Advance(6 * time.Second)
		expect(t, "the expired state", string(chatState(c).State), "")
		c.Advance(20 * time.Second)
		deletions := must(c.Admin.Audit(t.Context(), api.AuditFilter{Verb: ledger.VerbKeyDelete, Shard: -1}))(t)
		expect(t, "the states that the sweep has deleted", len(deletions.Records), 1)
	})
}
