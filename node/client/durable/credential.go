package durable

// A repeated step may get an API key that rotates. When the key returns to an earlier value, the calls look swapped.
// Outside strict mode, two calls that differ only in a credential therefore prove no swap. Saved fingerprints still
// cover credentials, so an exact match always wins.

import (
	"regexp"
	"strings"
)

var credentialText = regexp.MustCompile(`^(?:sk[-_]|Bearer )\S{16,}$`)

func isCredentialField(name string) bool { return strings.HasSuffix(strings.ToLower(name), "apikey") }

// withoutCredentials returns the fingerprint of the rest of the input of s, or "" if credentials identify the call.
func (s *scope) withoutCredentials() string {
	if s.run.strict {
		return ""
	}
	return digester{noCredentials: true}.of(s.input)
}
