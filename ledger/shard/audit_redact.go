package shard

import (
	"regexp"
	"slices"
	"strings"
)

// Redacted replaces a secret in a record.
const Redacted = "[redacted]"

// secrets match likely secrets in free text. Redact keeps the first capture group.
var secrets = []*regexp.Regexp{
	regexp.MustCompile(`(?s)()-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----.*`),
	regexp.MustCompile(`(?i)([\w.-]*(?:passw(?:or)?d|passphrase|secret|token|api[_-]?key|access[_-]?key|private[_-]?key|credentials?|authorization)["']?\s*[=:]\s*(?:bearer |basic )?)(?:"[^"]*"?|'[^']*'?|[^\s,;&"']+)`),
	regexp.MustCompile(`(?i)(\b(?:bearer|basic)\s+)[a-z0-9._~+/=-]{8,}`),
	regexp.MustCompile(`(\b[a-z][a-z0-9+.-]*://[^\s/:@]*:)[^\s/@]+@`),
	regexp.MustCompile(`()\b(?:sk-|gh[opusr]_|github_pat_|glpat-|xox[abprs]-|AKIA|ASIA|AIza|eyJ)[A-Za-z0-9._-]{12,}`),
}

// Redact replaces likely secrets in s: private keys, values of names such as password, token or
// api_key, credentials in a header or URL, and keys with well-known prefixes. Detection is
// heuristic, so secrets belong in a task's input and never in a reason.
//
// Redact is applied to a record's free-text fields, Detail and Evidence. Inputs, contexts, results
// and agent errors are recorded only as digests. Names are not redacted; see [SecretName].
func Redact(s string) string {
	if len(s) < 8 || cannotContainSecret(s) { // no pattern can match
		return s
	}
	for _, x := range secrets {
		if x.MatchString(s) {
			s = x.ReplaceAllString(s, "${1}"+Redacted)
		}
	}
	return s
}

// secretNameSuffixes lists the lower-case suffixes of names whose values are secret.
var secretNameSuffixes = []string{"password", "passwd", "passphrase", "secret", "token", "key", "credential", "credentials", "authorization"}

// secretKeyPrefixes lists well-known API key prefixes.
var secretKeyPrefixes = []string{"sk-", "gho_", "ghp_", "ghu_", "ghs_", "ghr_", "github_pat_", "glpat-", "xox", "AKIA", "ASIA", "AIza", "eyJ"}

// cannotContainSecret reports whether no pattern in secrets can match s. It runs for every record and is a
// hundred times faster than the regular expressions.
func cannotContainSecret(s string) bool {
	for i := range len(s) {
		switch c := s[i]; {
		case c >= 0x80: // some non-ASCII letters case-fold to ASCII
			return false
		case c == '-' && strings.HasPrefix(s[i:], "-----BEGIN"), c == '/' && strings.HasPrefix(s[i:], "//") && i > 0 && s[i-1] == ':':
			return false
		case (c == '=' || c == ':') && secretBefore(s[:i]):
			return false
		case c|0x20 == 'b' && (folded(s[i:], "bearer") || folded(s[i:], "basic")):
			return false
		}
	}
	return !slices.ContainsFunc(secretKeyPrefixes, func(key string) bool { return strings.Contains(s, key) })
}

func folded(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}

// secretBefore reports whether s, the text before = or :, ends with the name of a secret.
func secretBefore(s string) bool {
	s = strings.TrimRight(s, " \t\n\f\r")
	s = strings.TrimSuffix(strings.TrimSuffix(s, `"`), "'")
	for _, name := range secretNameSuffixes {
		if len(s) >= len(name) && strings.EqualFold(s[len(s)-len(name):], name) {
			return true
		}
	}
	return false
}

// secretNames match secrets inside names. They are narrower than secrets, because a match rejects
// the request: "secret:db" and "sk-learn-pipeline" are valid names.
var secretNames = []*regexp.Regexp{
	secrets[0],
	regexp.MustCompile(`(?i)(?:passw(?:or)?d|passphrase|secret|token|api[_-]?key|access[_-]?key|private[_-]?key|credentials?|authorization)["']?\s*=\s*["']?[^\s,;&"']{4,}`),
	secrets[2],
	secrets[3],
	regexp.MustCompile(`\b(?:sk-(?:[a-z0-9]+-){0,3}[A-Za-z0-9_]{24,}|gh[opusr]_[A-Za-z0-9]{20,}|github_pat_\w{20,}|glpat-[\w-]{20,}|xox[abprs]-[\w-]{12,}|A[KS]IA[A-Z0-9]{16}\b|AIza[\w-]{30,}|eyJ[\w-]{10,}\.[\w-]{10,})`),
}

// hints is a fast prefilter: text must contain one of them to be matched against secretNames.
var hints = []string{"=", "://", " ", "-----BEGIN", "sk-", "gh", "github_pat_", "glpat-", "xox", "AKIA", "ASIA", "AIza", "eyJ"}

// SecretName reports whether a name, such as a target, session or person, appears to contain a
// secret. Callers must reject such names, because names are listed, gossiped and recorded
// permanently.
func SecretName(s string) bool {
	if len(s) < 8 {
		return false
	}
	for _, h := range hints {
		if strings.Contains(s, h) {
			for _, x := range secretNames {
				if x.MatchString(s) {
					return true
				}
			}
			return false
		}
	}
	return false
}
