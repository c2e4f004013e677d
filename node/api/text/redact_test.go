package text

import (
	"fmt"
	"strings"
	"testing"
)

func TestRedact(t *testing.T) {
	secret := strings.Repeat("Zq7", 10)
	for _, form := range []string{
		"postgres://app:%s@db/app", "REDIS://:a@b/%s@cache", "https://%s@git.example/shop", "app:%s@tcp(db)/app",
		"sk-ant-api03-%s", "ghp_%s", "sk_live_%s", "hf_%s", "qrt_%s", "AKIA%s", "eyJhbGciOi.x.%s",
		"KEY=%s", "STRIPE_KEY = %s", "DB_PASS='a %s'", "PGPASSWORD=a,%s", "SECRET_KEY_BASE=%s", "https://x.example/?a=1&sig=%s",
		`{"apiKey": "a\" %s"}`, "password:\n  %s", "the password is %s", "--api-key %s", "curl -u app:%s", "mysql -u app -p%s",
		"**DB_PASSWORD**: `%s`", "**Password:** %s", "<password>%s</password>",
		"Authorization: Basic %s", "Authorization: token %s", "Bearer %s", "'Cookie: a=b; session=%s'",
		"-----BEGIN RSA PRIVATE KEY-----\n%s\n-----END RSA PRIVATE KEY-----",
	} {
		got := Redact("use " + fmt.Sprintf(form, secret) + " to test")
		if strings.Contains(got, "Zq7") || !strings.HasPrefix(got, "use ") || !strings.HasSuffix(got, " to test") {
			t.Errorf("%q became %q", form, got)
		}
	}
	for _, unclosed := range []string{"-----BEGIN PRIVATE KEY-----\n", `token="a `} {
		if got := Redact(unclosed + secret); strings.Contains(got, "Zq7") {
			t.Errorf("%q became %q", unclosed, got)
		}
	}
	for _, plain := range []string{"", "add basic validation to the password form", "the token is expired", "make deploy ENV=prod max_tokens=5",
		"see https://git.example:8443/shop and git@git.example:acme/shop", "rename task-list-component and hf_hub_download"} {
		if got := Redact(plain); got != plain {
			t.Errorf("%q became %q", plain, got)
		}
	}
}
