package api

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// Limits of a callback.
const (
	// MaxCallbackNameBytes limits the full name of a callback's step. A wait for its signal is a step named NAME@DIGEST#NUMBER.
	MaxCallbackNameBytes = MaxStepNameBytes - len("@") - 2*callbackDigestBytes - len("#9999999")
	MaxCallbackBytes     = MaxStepValueBytes // the body of one call, and its value as JSON
	MaxUnreadCallbacks   = 32                // calls of one URL that the handler has not read
)

const (
	// CallbackPath is the path of every callback's URL.
	CallbackPath = "/v1/callback"
	// CallbackTicketPrefix starts a callback's ticket.
	CallbackTicketPrefix = "qcb_"
	// CallbackStepSuffix follows the name of a callback's function in the name of the step that holds its [SavedCallback].
	CallbackStepSuffix = "/!callback"

	callbackDigestBytes = 8
)

// CallbackRequest asks for the ticket of a new callback of a held task.
type CallbackRequest struct {
	AgentID string `json:"agent_id"`
	Epoch   uint64 `json:"epoch"`
	Name    string `json:"name" doc:"The full name of the step that gives the URL to a third party"`
}

// Callback is a new ticket. It grants nothing until the task has saved it; see [Callback.Saved].
type Callback struct {
	Ticket string `json:"ticket" doc:"A secret. It is valid once the step NAME/!callback has it as the member ticket"`
	Signal string `json:"signal" doc:"The name of the signal that each call of the URL sends"`
}

// SavedCallback is the value of the step that makes a ticket valid.
type SavedCallback struct {
	Ticket  string   `json:"ticket"`
	URL     string   `json:"url"`
	Signal  string   `json:"signal"`
	Private []string `json:"!private"` // the members that a stream ticket does not read
}

// Saved returns the value to save for a callback whose callers reach the cluster at baseURL.
func (c Callback) Saved(baseURL string) SavedCallback {
	url := strings.TrimRight(baseURL, "/") + CallbackPath + "?ticket=" + c.Ticket
	return SavedCallback{Ticket: c.Ticket, URL: url, Signal: c.Signal, Private: []string{"ticket", "url"}}
}

// CallbackSignal returns the name of the signal of the callback with the given step and ticket. It has no slash, because a
// retry would take the wait for a part of the enclosing step.
func CallbackSignal(name, ticket string) string {
	digest := sha256.Sum256([]byte(ticket))
	return strings.ReplaceAll(name, "/", ".") + "@" + hex.EncodeToString(digest[:callbackDigestBytes])
}
