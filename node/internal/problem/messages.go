package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	invalidMessage = declare(entry{
		code: "invalid_message", status: 422, layer: 2, retry: api.RetryNo,
		meaning: "The message is too large, or has a missing or invalid field.",
		noHint:  inDetail,
	})
	unknownRecipient = declare(entry{
		code: "unknown_recipient", status: 404, layer: 2, retry: api.RetryNo,
		meaning: "The recipient is not a registered agent.",
		hint:    "run `quorate agent list` to see the agents; to address a person, use recipient.person",
	})
	mailboxFull = declare(entry{
		code: "mailbox_full", status: 429, layer: 2, retry: api.RetryLater,
		meaning: "The recipient's inbox has reached its limit of unread messages, in total or from this sender.",
		hint:    "wait for the recipient to mark messages as read",
	})
	messageIDTaken = declare(entry{
		code: "message_id_taken", status: 409, layer: 2, retry: api.RetryNo,
		meaning: "The recipient already has a different message with this ID.",
		hint:    "give each message a unique ID",
	})
)

func InvalidMessage(format string, args ...any) *api.Error {
	return invalidMessage.errorf(format, args...)
}

func UnknownRecipient(agent string) *api.Error {
	return unknownRecipient.errorf("there is no agent %s", agent)
}

// RefusedMessage converts the ledger's rejection of a message command to an API error.
func RefusedMessage(o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.MailboxFull:
		return mailboxFull.errorf("%s", o.Detail)
	case ledger.Exists:
		return messageIDTaken.errorf("%s", o.Detail)
	case ledger.Invalid:
		return InvalidMessage("%s", o.Detail)
	}
	return RefusedChange(o)
}
