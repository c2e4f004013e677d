package shard

import (
	"strings"
	"testing"
)

// TestSecretNames checks that names that look like secrets are rejected and near misses are
// accepted.
func TestSecretNames(t *testing.T) {
	long := strings.Repeat("aB3", 10)
	for _, s := range []string{"https://bob:hunter2@host/x", "db?password=hunter2", "token=sk-123456", "API_KEY='abcdef'", "Bearer abcdefgh12", "sk-" + long,
		"sk-ant-api03-" + long, "sk-proj-" + long, "ghp_" + long, "github_pat_" + long, "glpat-" + long, "xoxb-123456789012", "AKIAABCDEFGHIJKLMNOP",
		"AIza" + long, "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIx", "-----BEGIN RSA PRIVATE KEY-----x"} {
		if !SecretName(s) {
			t.Errorf("%q was accepted as a name", s)
		}
		if Redact(s) == s {
			t.Errorf("%q is not redacted from free text", s)
		}
	}
	for _, s := range []string{"", "default", "web", "secret:db", "token:refresh", "vault/secret/db", "https://host:8080/x", "https://bob@host/x", "postgres://host/db", "sk-learn-pipeline-training",
		"ASIA-northeast1-production", "tokens=5000", "password=", "a=b", "bearer token", "ghost-writer", "user@example.com", "eyJ-like", "AKIAABCDEFGHIJKLMNOPQRSTUV"} {
		if SecretName(s) {
			t.Errorf("%q was rejected as a name", s)
		}
	}
}

// FuzzSecretName checks that the prefilter hints miss no regexp match, and that a secret rejected
// as a name is also redacted from text.
func FuzzSecretName(f *testing.F) {
	f.Add("https://bob:hunter2@host/x")
	f.Add("my token = abcdef")
	f.Add("sk-ant-api03-aB3aB3aB3aB3aB3aB3aB3aB3aB3")
	f.Fuzz(func(t *testing.T, s string) {
		found := false
		for _, x := range secretNames {
			found = found || len(s) >= 8 && x.MatchString(s)
		}
		if SecretName(s) != found {
			t.Errorf("%q: got %v, the regexp returns %v", s, !found, found)
		}
		if found && !strings.Contains(Redact(s), Redacted) {
			t.Errorf("%q is rejected as a name, but not redacted from free text", s)
		}
	})
}

// FuzzRedact checks that no regexp changes text that the prefilter considers harmless.
func FuzzRedact(f *testing.F) {
	for _, s := range []string{"github: 200 for POST /repos/a", "my token' : abcdef", "API_Key=x1234567", "x BASIC abcdefgh", "a://b:c@d", "-----BEGIN PRIVATE KEY-----", "to\u212aen: abcdefgh"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		for _, x := range secrets {
			if cannotContainSecret(s) && x.MatchString(s) {
				t.Errorf("the prefilter passed %q, which matches %s", s, x)
			}
		}
	})
}

func BenchmarkRedact(b *testing.B) {
	for b.Loop() {
		Redact("github: 200 for POST /repos/quorate/quorate/issues")
	}
}

func BenchmarkSecretName(b *testing.B) {
	for b.Loop() {
		SecretName("payments-eu")
	}
}
