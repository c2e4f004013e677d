package authn

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"net/url"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// ticket grants read access to one task's stream and files. It is signed, and stored nowhere.
type ticket struct {
	task      ledger.TaskID
	endMillis int64
	issuer    issuer // zero if the caller had no token
	origin    string
	scope     string // empty, or [api.TicketScopeProgress]
}

// issuer identifies the token that created a ticket. Unlike the token's ID it is listed nowhere, so the signing key
// alone does not suffice to make a ticket in a token's name.
type issuer [16]byte

func issuerOf(h hash) issuer {
	sum := sha256.Sum256(append([]byte("quorate ticket issuer\x00"), h[:]...))
	return issuer(sum[:])
}

const (
	ticketPrefix   = "qtk_"
	ticketHead     = len(ledger.TaskID{}) + 8 + len(issuer{})
	maxOriginBytes = 256
)

var ticketEncoding = base64.RawURLEncoding.Strict()

// ticketLabels holds the signature's label for each scope. The label is the only record of the scope, so a release
// that does not know a scope refuses its tickets.
var ticketLabels = map[string]string{
	"":                      "quorate ticket v1\x00",
	api.TicketScopeProgress: "quorate progress ticket v1\x00",
}

func signTicket(key []byte, scope string, body []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(ticketLabels[scope]))
	mac.Write(body)
	return mac.Sum(nil)
}

func (t *ticket) seal(key []byte) string {
	b := binary.BigEndian.AppendUint64(bytes.Clone(t.task[:]), uint64(t.endMillis))
	b = append(append(b, t.issuer[:]...), t.origin...)
	return ticketPrefix + ticketEncoding.EncodeToString(append(b, signTicket(key, t.scope, b)...))
}

// openTicket returns the content of a ticket if its signature is valid.
func openTicket(key []byte, text string) (t ticket, ok bool) {
	text, ok = strings.CutPrefix(text, ticketPrefix)
	b, err := ticketEncoding.DecodeString(text)
	if !ok || err != nil || len(b) < ticketHead+sha256.Size {
		return t, false
	}
	b, signature := b[:len(b)-sha256.Size], b[len(b)-sha256.Size:]
	t.scope, ok = signedScope(key, b, signature)
	if !ok {
		return t, false
	}
	b = b[copy(t.task[:], b):]
	t.endMillis, b = int64(binary.BigEndian.Uint64(b)), b[8:]
	t.origin = string(b[copy(t.issuer[:], b):])
	return t, true
}

// signedScope returns the scope for which a signature is valid.
func signedScope(key, body, signature []byte) (string, bool) {
	for scope := range ticketLabels {
		if hmac.Equal(signature, signTicket(key, scope, body)) {
			return scope, true
		}
	}
	return "", false
}

// UnknownScope returns the error for a ticket request that states a scope other than progress.
func UnknownScope(scope string) error {
	return problem.BadParameter.Errorf("scope %.80q is not a ticket scope", scope).
		WithHint(`use "progress", or omit the scope for a ticket that also reads steps, questions, files and the result`)
}

// parseOrigin returns a web origin in the form in which a browser sends it.
func parseOrigin(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	u, err := url.Parse(strings.ToLower(strings.TrimSuffix(s, "/")))
	if err != nil || len(s) > maxOriginBytes || u.Scheme == "" || u.Hostname() == "" || !strings.EqualFold(u.Scheme+"://"+u.Host, strings.TrimSuffix(s, "/")) ||
		strings.Trim(u.Host, "abcdefghijklmnopqrstuvwxyz0123456789.-_:[]") != "" || strings.HasSuffix(u.Host, ":") {
		return "", problem.BadParameter.Errorf("origin %.80q is not a web origin", s).
			WithHint("give one scheme, ASCII host and optional port, without a path or wildcard, such as https://app.example.com")
	}
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	return u.Scheme + "://" + strings.TrimSuffix(u.Host, defaultPort), nil
}
