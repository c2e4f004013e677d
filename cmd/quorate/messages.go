package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type messageCmd struct {
	Send messageSendCmd `cmd:"" help:"Send a message to an agent or a person."`
	Read messageReadCmd `cmd:"" help:"Print your unread messages and mark them as read."`
}

func (*messageCmd) Help() string {
	return `Every message belongs to a fleet, shown as its fleet_id. A name has a separate inbox in each fleet, with its own message IDs and limits.

A fleet's token reads, deletes and sends only that fleet's messages. To it, an agent of another fleet is an unknown_recipient.

While a shared agent or a pool agent holds a fleet's task, it can exchange messages about that task with the fleet.

An agent token without a fleet has no access to the messages of a closed fleet.

Other tokens without a fleet read a name's inboxes in all fleets. --fleet (fleet_id in the API) selects one.`
}

// correspondent identifies the sender or reader. Inside an agent's command it defaults to that
// agent.
type correspondent struct {
	AgentID string `name:"agent-id" env:"QUORATE_AGENT_ID" help:"Act as this agent instead of as a person."`
	By      string `env:"QUORATE_ACTOR" help:"Act as this person. Default: the current user; a sender with a token has its name."`
}

func (c *correspondent) identity() api.Correspondent {
	if c.AgentID != "" {
		return api.Correspondent{AgentID: c.AgentID}
	}
	return api.Correspondent{Person: cmp.Or(c.By, logins.User())}
}

// adoptTokenName switches from the default person to the token's name, and reports true, if err says that they differ.
func (c *correspondent) adoptTokenName(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Code != "agent_not_yours" || c.AgentID != "" || c.By != "" {
		return false
	}
	if e.Caller != "" {
		c.By = e.Caller
		return true
	}
	// A node from before format 8 names the token only in the text.
	name, ok := strings.CutSuffix(e.Detail, fmt.Sprintf(" may not act as agent %q", logins.User()))
	if ok {
		c.By = name
	}
	return ok
}

type messageSendCmd struct {
	apiFlags      `embed:""`
	To            string `arg:"" help:"Recipient: an agent ID, or a person's name with --person."`
	Text          string `arg:"" help:"Message text."`
	Person        bool   `help:"Treat the recipient as a person."`
	correspondent `embed:""`
	Task          string `placeholder:"ID" task:"" help:"Related task. Defaults to the current task when the command is started by quorate agent run."`
	Fleet         string `env:"-" help:"Fleet of the recipient's inbox. Default: the fleet of the receiving agent, the task, the token or the sender."`
	JSON          bool   `name:"json" help:"Print JSON."`
}

func (*messageSendCmd) Help() string {
	return `A message to an agent belongs to the fleet of the related task if the agent holds it, and otherwise to the agent's fleet.

A message to a person belongs to the first fleet that applies: --fleet; the task's; the token's; the sending agent's; the fleet that all tokens with the person's name have; default.

A message can refer to a task with task_id, and to the message that it replies to with correlation_id. Messages are deduplicated by message_id.`
}

func (c *messageSendCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	payload, err := json.Marshal(map[string]string{"text": c.Text})
	if err != nil {
		return err
	}
	m := api.Envelope{TaskID: cmp.Or(c.Task, os.Getenv("QUORATE_TASK_ID")), Sender: c.identity(), Recipient: api.Correspondent{AgentID: c.To}, Message: api.MessageBody{Payload: payload}}
	m.FleetID = c.Fleet
	if c.Person {
		m.Recipient = api.Correspondent{Person: c.To}
	}
	sent, err := cl.SendMessage(ctx, m)
	if c.adoptTokenName(err) {
		return c.Run(ctx, con, cl)
	}
	if err != nil || c.JSON {
		return asJSON(con, sent, err)
	}
	return say(con.out, "%s %s\n", sent.MessageID, sent.Status)
}

type messageReadCmd struct {
	apiFlags      `embed:""`
	correspondent `embed:""`
	Task          string `placeholder:"ID" task:"" help:"Filter by task."`
	Fleet         string `env:"-" help:"Read only the inbox in this fleet. Default: every fleet that the token may access."`
	Keep          bool   `help:"Leave the messages unread."`
	JSON          bool   `name:"json" help:"Print JSON."`
}

func (*messageReadCmd) Help() string {
	return `Without --by, the command uses your operating system user name. If your token has another name, pass that name as --by.

The inbox contains both messages and handoff offers. Over HTTP, pass the response's "seen" value to the next request to wait for new items.

An approver token can mark its own messages as read. A submitter or agent token can also mark those of the agents that it may act as.`
}

// Run prints messages, and then marks them read.
func (c *messageReadCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	me := c.identity()
	list, err := cl.Messages(ctx, api.MessageFilter{Recipient: me.Name(), TaskID: c.Task, Limit: api.MaxPage, FleetID: c.Fleet})
	if err != nil {
		return err
	}
	if c.JSON {
		err = printJSON(con.out, list)
	} else {
		printList(con.out, "FROM AGE TASK INTENT MESSAGE", list.Messages, func(m api.Envelope) []string {
			return []string{m.Sender.Name(), ago(m.Timestamp), dash(m.TaskID), m.Message.Intent, messageText(m.Message.Payload)}
		})
	}
	if err != nil || c.Keep || len(list.Messages) == 0 {
		return err
	}
	ids := make([]string, len(list.Messages))
	for i := range list.Messages {
		ids[i] = list.Messages[i].MessageID
	}
	return cl.ReadFleetMessages(ctx, c.Fleet, me.Name(), ids...)
}

// messageText returns the payload's text field, or the whole payload if it has none.
func messageText(payload json.RawMessage) string {
	var p struct{ Text string }
	if json.Unmarshal(payload, &p) == nil && p.Text != "" {
		return p.Text
	}
	return string(payload)
}
