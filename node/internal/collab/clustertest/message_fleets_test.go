//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var secure = nodetest.Options{Nodes: 1, Secure: true}

func person(name string) api.Correspondent { return api.Correspondent{Person: name} }
func agent(id string) api.Correspondent    { return api.Correspondent{AgentID: id} }

func send(c *nodetest.Cluster, cl *client.Client, m api.Envelope) error {
	m.Message.Payload = json.RawMessage(`1`)
	return nodetest.Err(cl.SendMessage(c.T().Context(), m))
}

// expectInbox compares the messages that cl reads in an inbox, each as FLEET/ID, through both operations.
func expectInbox(c *nodetest.Cluster, cl *client.Client, who, want string) {
	t := c.T()
	t.Helper()
	list, err := cl.Messages(t.Context(), api.MessageFilter{Recipient: who})
	c.ExpectCode("", err)
	box, err := cl.Inbox(t.Context(), who, "", 0)
	c.ExpectCode("", err)
	var got []string
	for _, m := range list.Messages {
		got = append(got, m.FleetID+"/"+m.MessageID)
	}
	if strings.Join(got, " ") != want || len(box.Messages) != len(got) {
		t.Errorf("%s has %q and %d inbox entries, want %q", who, got, len(box.Messages), want)
	}
}

// fleetAgent registers an agent for build:go with a new token of the fleet.
func fleetAgent(c *nodetest.Cluster, fleet, id string) *client.Client {
	c.T().Helper()
	cl := c.ClientIn(fleet, "agents", api.RoleAgent)
	c.ExpectCode("", nodetest.Err(cl.Register(c.T().Context(), c.Manifest(id, "build:go"))))
	return cl
}

func TestOneNameHasAnInboxInEachFleet(t *testing.T) {
	nodetest.Run(t, secure, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		pay, web := fleetAgent(c, "pay", "pay-1"), fleetAgent(c, "web", "web-1")
		payAnn, webAnn := c.ClientIn("pay", "ann", api.RoleApprover), c.ClientIn("web", "ann", api.RoleApprover)
		c.ExpectCode("", send(c, pay, api.Envelope{MessageID: "m", Sender: agent("pay-1"), Recipient: person("ann")}))
		c.ExpectCode("", send(c, web, api.Envelope{MessageID: "m", Sender: agent("web-1"), Recipient: person("ann")}))
		c.ExpectCode("", send(c, c.Admin, api.Envelope{MessageID: "a", Sender: agent("web-1"), Recipient: agent("pay-1")}))
		expectInbox(c, payAnn, "ann", "pay/m")
		expectInbox(c, c.Admin, "ann", "pay/m web/m")
		if list, err := c.Admin.Messages(ctx, api.MessageFilter{Recipient: "ann", FleetID: "web"}); err != nil || len(list.Messages) != 1 {
			t.Errorf("%+v, %v", list, err)
		}

		c.ExpectCode("unknown_recipient", send(c, web, api.Envelope{Sender: agent("web-1"), Recipient: agent("pay-1")}))
		c.ExpectCode("fleet_not_yours", send(c, web, api.Envelope{Sender: agent("web-1"), Recipient: person("ann"), FleetID: "pay"}))
		c.ExpectCode("fleet_not_yours", webAnn.ReadFleetMessages(ctx, "pay", "ann", "m"))
		namesake := c.ClientIn("web", "pay-1", api.RoleSubmitter)
		c.ExpectCode("agent_not_yours", send(c, namesake, api.Envelope{Sender: agent("pay-1"), Recipient: person("ann")}))
		expectInbox(c, namesake, "pay-1", "")
		c.ExpectCode("", namesake.ReadMessages(ctx, "pay-1", "a"))

		c.ExpectCode("agent_not_yours", payAnn.ReadMessages(ctx, "pay-1", "a"))
		c.ExpectCode("role_missing", c.ClientIn("pay", "ann", api.RoleViewer).ReadMessages(ctx, "ann", "m"))
		c.ExpectCode("", webAnn.ReadMessages(ctx, "ann", "m"))
		expectInbox(c, c.Admin, "ann", "pay/m")
		expectInbox(c, pay, "pay-1", "pay/a")
		if _, records := c.Nodes[0].Fetch("GET", "/v1/audit?fleet_id=web&verb=message_read", c.AdminToken, ""); !strings.Contains(records, "to ann: m") {
			t.Errorf("the fleet's audit log lacks the record: %s", records)
		}
	})
}

func TestFleetOfAMessageToAPerson(t *testing.T) {
	nodetest.Run(t, secure, func(t *testing.T, c *nodetest.Cluster) {
		shared, ann := fleetAgent(c, "", "bot"), c.ClientIn("pay", "ann", api.RoleApprover)
		task := c.Submit(api.TaskSpec{Action: "ship", Target: "it", FleetID: "web"})
		to := func(id, fleet, task string) error {
			return send(c, shared, api.Envelope{MessageID: id, FleetID: fleet, TaskID: task, Sender: agent("bot"), Recipient: person("ann")})
		}
		c.ExpectCode("", to("token", "", ""))
		c.ExpectCode("", to("task", "", task))
		c.ExpectCode("", to("named", "ops", ""))
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "pay", Closed: true})))
		c.ExpectCode("fleet_closed", to("refused", "pay", ""))
		c.ExpectCode("", to("closed", "", ""))
		c.ClientIn("web", "ann", api.RoleViewer)
		c.ExpectCode("", send(c, c.Admin, api.Envelope{MessageID: "ambiguous", Sender: agent("bot"), Recipient: person("ann")}))

		c.ExpectCode("", shared.ReadMessages(t.Context(), "ann", "token"))
		expectInbox(c, ann, "ann", "pay/token")
		expectInbox(c, shared, "ann", "web/task ops/named default/closed default/ambiguous")
	})
}

func TestPoolAgentExchangesMessagesAboutItsTask(t *testing.T) {
	nodetest.Run(t, secure, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Closed: true, Pools: []string{"gpu"}})))
		pool, ann := fleetAgent(c, "gpu", "gpu-1"), c.ClientIn("pay", "ann", api.RoleSubmitter)
		task := c.Submit(api.TaskSpec{Action: "build", Target: "go", FleetID: "pay"})
		question := api.Envelope{MessageID: "q", TaskID: task, Sender: agent("gpu-1"), Recipient: person("ann")}
		answer := api.Envelope{MessageID: "a", TaskID: task, Sender: person("ann"), Recipient: agent("gpu-1")}
		c.ExpectCode("task_not_found", send(c, pool, question))
		c.ExpectCode("unknown_recipient", send(c, ann, answer))

		c.Lease("gpu-1")
		c.ExpectCode("", send(c, pool, question))
		c.ExpectCode("", send(c, ann, answer))
		expectInbox(c, ann, "ann", "pay/q")
		expectInbox(c, c.ClientIn("gpu", "ann", api.RoleAgent), "ann", "")
		expectInbox(c, c.ClientIn("gpu", "joe", api.RoleViewer), "gpu-1", "")
		expectInbox(c, pool, "gpu-1", "pay/a")
		c.ExpectCode("", pool.ReadMessages(ctx, "gpu-1", "a"))
		expectInbox(c, c.Admin, "gpu-1", "")
	})
}

func TestMessagesOfAnOlderFormatKeepTheirFleets(t *testing.T) {
	var format atomic.Uint32
	format.Store(ledger.Format2)
	options := secure
	options.MaxFormat = func(string) uint8 { return uint8(format.Load()) }
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx, r := t.Context(), c.Nodes[0].Router()
		m := c.Manifest("pay-1", "build:go")
		m.FleetID = "pay"
		c.ExpectCode("", nodetest.Err(c.Admin.Register(ctx, m)))
		pay, web := c.ClientIn("pay", "ann", api.RoleSubmitter), c.ClientIn("web", "ann", api.RoleSubmitter)
		old := &ledger.MessageSend{ID: "old", To: "ann", From: "pay-1", Millis: 3_600_000, // as an earlier release stores it
			Envelope: []byte(`{"message_id":"old","sender":{"agent_id":"pay-1"},"recipient":{"person":"ann"}}`)}
		c.ExpectCode("", r.Do(ctx, 1, []ledger.Command{old})[0].Err)
		c.ExpectCode("", send(c, web, api.Envelope{MessageID: "during", Sender: person("ann"), Recipient: person("ann")}))
		expectInbox(c, web, "ann", "web/during")

		format.Store(ledger.Format3)
		c.Eventually("the upgrade", func() error { return r.RequireFormat(ctx, ledger.Format3, "the test") })
		c.ExpectCode("", send(c, pay, api.Envelope{MessageID: "new", Sender: person("ann"), Recipient: person("ann")}))
		c.ExpectCode("", web.ReadMessages(ctx, "ann", "old", "during", "new"))
		expectInbox(c, c.Admin, "ann", "pay/old pay/new")
		c.ExpectCode("", pay.ReadMessages(ctx, "ann", "old", "new"))
		expectInbox(c, c.Admin, "ann", "")
	})
}

func TestPitfallsAndLeadersStayInTheirFleet(t *testing.T) {
	nodetest.Run(t, secure, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Closed: true, Pools: []string{"gpu"}})))
		clients := map[string]*client.Client{"pay": fleetAgent(c, "pay", "pay-1"), "gpu": fleetAgent(c, "gpu", "gpu-1"), "default": fleetAgent(c, "", "default-1")}
		for fleet, cl := range clients {
			p, err := cl.ReportPitfall(ctx, api.NewPitfall{AgentID: fleet + "-1", Tool: "go", Error: fleet, Capability: "build:go"})
			l, standErr := cl.StandForLeader(ctx, api.Candidacy{AgentID: fleet + "-1"}, 10*time.Second)
			if err != nil || standErr != nil || p.FleetID != fleet || l.FleetID != fleet || l.LeaderID != fleet+"-1" {
				t.Errorf("%+v, %v; %+v, %v", p, err, l, standErr)
			}
		}
		for fleet, want := range map[string]int{"pay": 1, "gpu": 1, "default": 2} {
			pitfalls, err := clients[fleet].Pitfalls(ctx, api.PitfallFilter{})
			leaders, listErr := clients[fleet].FleetLeaders(ctx, "")
			if err != nil || listErr != nil || len(pitfalls.Pitfalls) != want || len(leaders.Leaders) != want || fleet != "pay" && strings.Contains(fmt.Sprint(pitfalls, leaders), "pay") {
				t.Errorf("%s: %+v, %v; %+v, %v", fleet, pitfalls, err, leaders, listErr)
			}
		}
		c.Advance(10 * time.Second) // the index is rebuilt once a second
		for _, fleet := range []string{"pay", "gpu"} {
			c.Submit(api.TaskSpec{Action: "build", Target: "go", FleetID: "pay"})
			if l := c.Lease(fleet + "-1"); len(l.Pitfalls) != 1 || l.Pitfalls[0].Error != fleet {
				t.Errorf("an agent of %s got %+v", fleet, l.Pitfalls)
			}
		}

		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "default", Closed: true})))
		c.ExpectCode("fleet_closed", nodetest.Err(clients["default"].ReportPitfall(ctx, api.NewPitfall{AgentID: "default-1", Tool: "go", Error: "e"})))
		c.ExpectCode("fleet_closed", nodetest.Err(clients["default"].Resign(ctx, "", "default-1")))
	})
}
