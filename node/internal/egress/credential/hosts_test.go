package credential

import (
	"net/url"
	"testing"

	"github.com/quorate/quorate/node/internal/problem"
)

// This test only classifies origins and opens no connection.
func TestTrustedOrigins(t *testing.T) {
	n := &Credentials{allowsPrivate: func(host string) bool { return host == "models.svc" }}
	for origin, want := range map[string][2]string{ // for the cluster's credentials, and for a fleet's
		"http://models.svc:8000": {"trusted", "trusted"}, "https://models.svc": {"trusted", "trusted"},
		"https://other.svc": {"guarded", "guarded"}, "http://other.svc": {"invalid_credential", "invalid_credential"},
		"http://10.0.0.5": {"trusted", "host_not_listed"}, "https://localhost": {"trusted", "host_not_listed"},
	} {
		u, _ := url.Parse(origin)
		for i := range want {
			trusted, err := n.Trusts(u, i == 1)
			got := map[bool]string{true: "trusted", false: "guarded"}[trusted]
			if err != nil {
				got = problem.From(err).Code
			}
			if got != want[i] {
				t.Errorf("%s, managed by a fleet: %t: %s, want %s", origin, i == 1, got, want[i])
			}
		}
	}
}
