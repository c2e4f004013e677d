package authn

import (
	"testing"

	"github.com/quorate/quorate/ledger"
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
