package steps

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Sizes of a ticket's parts before encoding. The step's name follows them.
const (
	ticketTaskBytes   = len(ledger.TaskID{})
	ticketMarkBytes   = 8 // see ticketStart
	ticketSecretBytes = 32
	ticketHeadBytes   = ticketTaskBytes + ticketMarkBytes + ticketSecretBytes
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
	text := api.CallbackTicketPrefix + base64.RawURLEncoding.EncodeToString(slices.Concat(ticketStart(id), secret, []byte(name)))
	return callbackTicket{text: text, task: id, name: name}
}

// ticketStart returns the first bytes of a task's tickets: its ID and a checksum, which tells a ticket from other text
// with the same prefix. They precede the secret, so that a truncated ticket is recognized too.
func ticketStart(id ledger.TaskID) []byte {
	mark := sha256.Sum256(append([]byte(api.CallbackTicketPrefix), id[:]...))
	return slices.Concat(id[:], mark[:ticketMarkBytes])
}

// beginsWithTicket reports whether the text after a ticket's prefix was created by newCallbackTicket.
func beginsWithTicket(text []byte) bool {
	length := base64.RawURLEncoding.EncodedLen(ticketTaskBytes + ticketMarkBytes)
	if len(text) < length {
		return false
	}
	start, err := base64.RawURLEncoding.AppendDecode(nil, text[:length])
	return err == nil && len(start) > ticketTaskBytes && bytes.Equal(start, ticketStart(ledger.TaskID(start[:ticketTaskBytes])))
}

// RedactCallbackTickets returns data with "[redacted]" in place of the callback tickets of any task.
func RedactCallbackTickets(data []byte) []byte {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	var redacted []byte
	for {
		before, after, found := bytes.Cut(data, []byte(api.CallbackTicketPrefix))
		switch {
		case !found && redacted == nil:
			return data
		case !found:
			return append(redacted, data...)
		case beginsWithTicket(after):
			redacted = append(append(redacted, before...), "[redacted]"...)
			data = bytes.TrimLeft(after, alphabet)
		default:
			redacted = append(append(redacted, before...), api.CallbackTicketPrefix...)
			data = after
		}
	}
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
