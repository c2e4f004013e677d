package streams

import "github.com/quorate/quorate/node/internal/work/steps"

// WithoutCallbackTickets returns the event without the secrets of callback URLs. Their own steps are private, but a
// provider may echo a URL in a call, and an error or a result may quote it.
func (e Event) WithoutCallbackTickets() Event {
	e.Data = steps.RedactCallbackTickets(e.Data)
	return e
}
