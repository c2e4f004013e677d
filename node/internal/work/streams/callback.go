package streams

import (
	"bytes"
	"regexp"

	"github.com/quorate/quorate/node/api"
)

var callbackTicket = regexp.MustCompile(api.CallbackTicketPrefix + `[\w-]{64,}`)

// WithoutCallbackTickets returns the event without the secrets of callback URLs. Their own steps are private, but a
// provider may echo a URL in a call, and an error or a result may quote it.
func (e Event) WithoutCallbackTickets() Event {
	if bytes.Contains(e.Data, []byte(api.CallbackTicketPrefix)) {
		e.Data = callbackTicket.ReplaceAllLiteral(e.Data, []byte("[redacted]"))
	}
	return e
}
