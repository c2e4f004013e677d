package guarantees_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func envelope(from, to, text string) api.Envelope {
	return api.Envelope{Sender: api.Correspondent{AgentID: from}, Recipient: api.Correspondent{AgentID: to}, Message: api.MessageBody{Payload: json.RawMessage(text)}}
}

func TestMessages(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		for _, id := range []string{"ada", "bob", "cy"} {
			c.Nodes[0].MustRegister(id, "vet:go")
		}
		box := make(chan api.Inbox)
		go func() {
			b, err := c.Nodes[2].Inbox(t.Context(), "bob", "", time.Minute)
			if err != nil {
				t.Error(err)
			}
			box <- b
		}()
		task := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "idle", Target: "x"})
		m := envelope("ada", "bob", `"the build is red"`)
		m.MessageID, m.TaskID = "m1", task
		for range 2 { // simulates a retry after a lost response
			if s, err := c.Nodes[0].SendMessage(t.Context(), m); err != nil || s.MessageID != "m1" || s.Status != "queued" {
				t.Fatalf("%+v, %v", s, err)
			}
		}
		b := <-box
		if len(b.Messages) != 1 || b.Messages[0].Kind != "envelope" || b.Messages[0].From != "ada" || string(b.Messages[0].Envelope.Message.Payload) != `"the build is red"` {
			t.Fatalf("%+v", b)
		}
		c.Submit(api.TaskSpec{Action: "vet", Target: "go"})
		held := c.Lease("ada")
		if _, err := c.Nodes[0].Offer(t.Context(), api.Offer{TaskID: held.TaskID, AgentID: "ada", Epoch: held.Epoch, ToAgent: "bob"}); err != nil {
			t.Fatal(err)
		}
		if b, err := c.Nodes[1].Inbox(t.Context(), "bob", b.Seen, time.Minute); err != nil || len(b.Messages) != 2 || b.Messages[1].Kind != "handoff" {
			t.Fatalf("%+v, %v", b, err)
		}
		for who, want := range map[string]int{task: 1, c.Nodes[0].MustSubmit(api.TaskSpec{Action: "idle", Target: "y"}): 0} {
			if l, err := c.Nodes[1].Messages(t.Context(), api.MessageFilter{Recipient: "bob", TaskID: who}); err != nil || len(l.Messages) != want {
				t.Errorf("%+v, %v", l, err)
			}
		}
		if err := c.Nodes[2].ReadMessages(t.Context(), api.MessagesRead{Recipient: "bob", MessageIDs: []string{"m1"}}); err != nil {
			t.Fatal(err)
		}
		if b, err := c.Nodes[0].Inbox(t.Context(), "bob", "", 0); err != nil || len(b.Messages) != 1 || b.Messages[0].Kind != "handoff" {
			t.Fatalf("%+v, %v", b, err)
		}

		// An expired message is deleted from its shard.
		m = envelope("ada", "cy", "1")
		m.TTLSeconds = 1
		if _, err := c.Nodes[0].SendMessage(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		c.Eventually("the message ends", func() error {
			shard := c.Nodes[0].Router().HomeShard("", "mail\x00cy")
			if c.Leader(shard).Router().TaskShard(shard).Inboxes.Ends.Load() != 0 {
				return errors.New("the shard still has it")
			}
			l, err := c.Nodes[1].Messages(t.Context(), api.MessageFilter{Recipient: "cy"})
			if err == nil && len(l.Messages) > 0 {
				err = fmt.Errorf("%+v", l)
			}
			return err
		})
	})
}

func TestInvalidMessages(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		for _, id := range []string{"ada", "bob", "cy"} {
			c.Nodes[0].MustRegister(id, "vet:go")
		}
		for want, change := range map[string]func(*api.Envelope){
			"unknown_recipient": func(m *api.Envelope) { m.Recipient.AgentID = "nobody" },
			"invalid_message":   func(m *api.Envelope) { m.Sender.AgentID = "" },
			"invalid_message 2": func(m *api.Envelope) { m.Sender.Person = "ann" },
			"invalid_message 3": func(m *api.Envelope) { m.Message.Type = "shout" },
			"invalid_message 4": func(m *api.Envelope) { m.TTLSeconds = 0.1 },
			"invalid_message 5": func(m *api.Envelope) { m.Message.Payload = json.RawMessage(`"` + strings.Repeat("x", 8<<10) + `"`) },
			"invalid_message 6": func(m *api.Envelope) { m.Message.Payload = json.RawMessage(`{`) },
			"invalid_message 7": func(m *api.Envelope) { m.MessageID = "a\nb" },
			"invalid_message 8": func(m *api.Envelope) { m.Version = "2.0" },
			"bad_task_id":       func(m *api.Envelope) { m.TaskID = "x" },
		} {
			m := envelope("ada", "bob", "1")
			change(&m)
			if _, err := c.Nodes[0].SendMessage(t.Context(), m); nodetest.Code(err) != strings.Fields(want)[0] {
				t.Errorf("want %s, got %v", want, err)
			}
		}
		for i := range 70 {
			_, err := c.Nodes[i%3].SendMessage(t.Context(), envelope("ada", "bob", "1"))
			if full := i >= 64; full != (nodetest.Code(err) == "mailbox_full") || !full && err != nil {
				t.Fatalf("message %d: %v", i+1, err)
			}
		}
		if _, err := c.Nodes[0].SendMessage(t.Context(), envelope("cy", "bob", "1")); err != nil {
			t.Error("one sender blocked the inbox for others:", err)
		}
	})
}

// A node whose replica lags behind must not deny what another node has just acknowledged.
func TestLaggingNodeKnowsNewAgentsAndHosts(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: 20 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		leader, follower := c.Leader(0), c.Follower(0)
		leader.MustRegister("bob", "vet:go")
		if _, err := follower.SendMessage(t.Context(), envelope("ada", "bob", "1")); err != nil {
			t.Error(err)
		}
		receiver := c.NewReceiver()
		address, _ := url.Parse(receiver.URL)
		if _, err := leader.AllowHost(t.Context(), address.Hostname(), "ann"); err != nil {
			t.Fatal(err)
		}
		if _, err := follower.PutWebhook(t.Context(), api.NewWebhook{Name: "ci", URL: receiver.URL, By: "ann"}); err != nil {
			t.Error(err)
		}
	})
}
