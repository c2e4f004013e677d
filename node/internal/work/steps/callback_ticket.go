package steps

import (
	"crypto/rand"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Sizes of a ticket's parts before encoding. The step's name follows them.
const (
	ticketTaskBytes   = len(ledger.TaskID{})
	ticketSecretBytes = 32
	ticketHeadBytes   = ticketTaskBytes + ticketSecretBytes
)

// callbackTicket is the secret of a callback's URL. It is random and stored, because a signed one would end with its key.
type callbackTicket struct {
	text string
	task ledger.TaskID
	name string // of the function's step
}

func newCallbackTicket(id ledger.TaskID, name string) callbackTicket {
	secret := make([]byte, ticketSecretBytes)
	rand.Read(secret)
	text := api.CallbackTicketPrefix + base64.RawURLEncoding.EncodeToString(slices.Concat(id[:], secret, []byte(name)))
	return callbackTicket{text: text, task: id, name: name}
}

// parseCallbackTicket decodes a ticket, and reports whether it is well-formed. That does not make it valid.
func parseCallbackTicket(text string) (callbackTicket, bool) {
	encoded, ok := strings.CutPrefix(text, api.CallbackTicketPrefix)
	if !ok || len(encoded) > base64.RawURLEncoding.EncodedLen(ticketHeadBytes+api.MaxCallbackNameBytes) {
		return callbackTicket{}, false
	}
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || len(b) < ticketHeadBytes {
		return callbackTicket{}, false
	}
	name := string(b[ticketHeadBytes:])
	if checkName(name, api.MaxCallbackNameBytes) != nil { // this also excludes the ledger's hidden steps
		return callbackTicket{}, false
	}
	return callbackTicket{text: text, task: ledger.TaskID(b[:ticketTaskBytes]), name: name}, true
}
