package credential

import "strings"

// placeholderWarning returns a warning if a secret could occur in ordinary text, or "". It does not quote the secret.
func placeholderWarning(secret string) string {
	const shortBytes, phraseBytes = 12, 24
	secret = strings.TrimSpace(secret)
	words := strings.Trim(strings.ToLower(secret), "abcdefghijklmnopqrstuvwxyz-_ ") == ""
	switch {
	case secret == "":
		return ""
	case len(secret) < shortBytes || words && len(secret) <= phraseBytes:
		return "the secret looks like a placeholder, and the proxy replaces it with asterisks wherever it occurs in a response, unless it has fewer than 4 characters; if the origin needs no key, store a long random string"
	}
	return ""
}
