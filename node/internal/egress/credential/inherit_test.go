package credential

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestCAStaysWithItsOrigin(t *testing.T) {
	for origin, want := range map[string]string{"": "pem", "https://API.example/": "pem", "https://other.example": ""} {
		in := api.NewCredential{Origin: origin}
		if inherit(&in, api.Credential{Origin: "https://api.example", CA: "pem"}); in.CA != want {
			t.Errorf("origin %q: CA %q, want %q", origin, in.CA, want)
		}
	}
}
