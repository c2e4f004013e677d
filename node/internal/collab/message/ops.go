package message

import (
	"context"
	"net/http"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Messages"}

// Operations on messages.
var (
	SendOp = ops.Declare(Ops, "send_message", "POST /v1/messages", "Send a message to an agent or person. It stays in the inbox until it is marked as read or expires.",
		ops.Submit, ops.Checked(checkSender).And(ops.Checked(checkRecipient)), (*Messages).Send, ops.DecoderWithYAML(ops.Lenient[api.Envelope]))
	ListOp = ops.Declare(Ops, "list_messages", "GET /v1/messages", "List a recipient's unread messages, oldest first, without marking them as read.",
		ops.View, ops.Of("Recipient", ops.OwnsInbox), (*Messages).List)
	_ = ops.Declare(Ops, "read_messages", "POST /v1/messages/read", "Mark a recipient's messages as read, which deletes them.",
		ops.Receive, ops.Of("Recipient", checkReader), ops.NoOutput((*Messages).Read))
)

// checkRecipient keeps callers from adding to a task's history.
func checkRecipient(_ context.Context, _ *ops.Table, in *api.Envelope) error {
	if name := in.Recipient.Name(); strings.HasPrefix(name, HistoryInboxPrefix) {
		return problem.InvalidMessage.Errorf("recipient %.80q is reserved for a task's history", name).WithHint("reply to the task through /a2a")
	}
	return nil
}

// checkReader returns an error unless the caller may delete the messages in an inbox. An approver
// may delete only its own.
func checkReader(ctx context.Context, t *ops.Table, who string) error {
	if c := api.CallerOf(ctx); c.Known == api.KnownToken && !ops.HasScope(&c, ops.Submit) {
		return ops.CheckPerson(ctx, who)
	}
	return ops.OwnsInbox(ctx, t, who)
}

// checkSender returns an error unless the caller is the sender or may act as the sender. A caller that is
// restricted to one fleet may act only as an agent of that fleet. Such a caller also needs permission to run
// agents, or a token that names the agent.
func checkSender(ctx context.Context, t *ops.Table, in *api.Envelope) error {
	c, agent := api.CallerOf(ctx), in.Sender.AgentID
	if err := ops.CheckPerson(ctx, in.Sender.Person); err != nil || agent == "" {
		return err
	}
	notYours := problem.AgentNotYours(c.Name, agent, []string{c.Name})
	if c.Proven() && c.Name == agent { // a fleet's administrator can give a token any name
		home, err := ops.HomeOf(ctx, t, agent)
		if err == nil && home.Fleet != "" && !home.VisibleTo(&c) {
			return notYours
		}
		return err
	}
	if c.Fleet != "" && len(c.Agents) == 0 && !ops.HasScope(&c, ops.Work) {
		return notYours
	}
	err := ops.OwnsInbox(ctx, t, agent)
	if err != nil && problem.From(err).Status == http.StatusNotFound {
		return notYours
	}
	return err
}
