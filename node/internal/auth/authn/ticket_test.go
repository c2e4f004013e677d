package authn

import (
	"crypto/hmac"
	"crypto/sha256"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Only the signed text opens, and only with its key.
func FuzzTicket(f *testing.F) {
	key, want := []byte("key"), ticket{task: ledger.TaskID{1}, endMillis: 2, issuer: issuer{3}, origin: "https://a.example"}
	valid := want.seal(key)
	f.Add(valid)
	f.Add(valid[:len(valid)-1])
	f.Add(ticketPrefix)
	f.Fuzz(func(t *testing.T, text string) {
		if got, ok := openTicket(key, text); ok && got != want || !ok && text == valid {
			t.Fatalf("%q: %+v, %v", text, got, ok)
		}
		if _, ok := openTicket([]byte("other"), text); ok {
			t.Fatalf("another key opens %q", text)
		}
	})
}

// Releases without scopes verify only the first label, so they refuse a progress ticket.
func TestScopeIsSigned(t *testing.T) {
	key := []byte("key")
	for scope, releasedAccepts := range map[string]bool{"": true, api.TicketScopeProgress: false} {
		want := ticket{task: ledger.TaskID{1}, endMillis: 2, scope: scope}
		text := want.seal(key)
		if got, ok := openTicket(key, text); !ok || got != want {
			t.Errorf("scope %q: opened %+v, %v; want %+v", scope, got, ok, want)
		}
		b, err := ticketEncoding.DecodeString(text[len(ticketPrefix):])
		if err != nil {
			t.Fatal(err)
		}
		mac := hmac.New(sha256.New, key)
		mac.Write(append([]byte("quorate ticket v1\x00"), b[:ticketHead]...))
		if got := hmac.Equal(mac.Sum(nil), b[ticketHead:]); got != releasedAccepts {
			t.Errorf("scope %q: accepted by an older release: %v, want %v", scope, got, releasedAccepts)
		}
	}
}

func FuzzOrigin(f *testing.F) {
	for _, s := range []string{"http://localhost:5173", "https://[::1]:443/", "https://a@b", "https://a?b", "https://a:"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := parseOrigin(s)
		if again, _ := parseOrigin(got); err == nil && again != got {
			t.Fatalf("%q became %q and then %q", s, got, again)
		}
	})
}
