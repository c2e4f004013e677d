package text

import (
	"regexp"
	"sync"
)

const (
	// secretWord is the end of a name whose value is a secret.
	secretWord = `(?:passw(?:or)?d|passphrase|secret|token|(?:api|access|private|secret|account)[_ -]?key|credentials?|authorization)`
	// secretValue is one word, or a quoted string whose closing quote may have been cut off.
	secretValue = `(?:"(?:\\.|[^"])*"?|'[^']*'?|\S+)`
	authScheme  = `(?:(?:bearer|basic|token)\s+)?`
)

// secretPatterns match a secret between two optional groups, which are kept. They are compiled on
// first use, because the coding agent hook starts a process for every event.
var secretPatterns = sync.OnceValue(func() (list []*regexp.Regexp) {
	for _, pattern := range []string{
		`(?s)-----BEGIN [A-Z0-9 ]*PRIVATE KEY[A-Z ]*-----.*?(?:-----END [A-Z0-9 ]*-----|$)`,
		// URLs and connection strings. People paste passwords without escaping @ and /.
		`(://[^\s/:@]*:)\S+(@)`,
		`(://)[\w-]{20,}(@)`,
		`(\w:)\S+(@(?:tcp|unix)\()`,
		`(hooks\.slack\.com/services/|discord(?:app)?\.com/api/webhooks/)\S+`,
		`(?i)(` + secretWord + `[*_\x60]{1,3}\s*[=:]\s*|` + secretWord + `:[*_]{1,3}\s*)\S+`, // Markdown
		// Assignments, JSON and YAML members, headers, flags and prose.
		`(?i)(` + secretWord + `\\?["']?\s*(?::=|=>|[=:])\s*` + authScheme + `)` + secretValue,
		`(?i)((?:\b|_)(?:key|pass|pwd?|pat|auth|sig|signature|password|secret|token)(?:_\w+)?=)` + secretValue,
		`(?i)([_-](?:key|pass|pwd)["']?\s*[=:]\s*)` + secretValue,
		`(?i)(<[\w:-]*` + secretWord + `>)[^<]+`,
		`(?i)(--[\w-]*` + secretWord + `\s+)` + secretValue,
		`(?i)(` + secretWord + `\s+is:?\s+)(?:"[^"]*"|'[^']*'|\S*\d\S*)`,
		`(\s(?:-u|--user)[ =]["']?[^\s:]*:)\S+`,
		`(\b(?:mysql\w*|sshpass|login)\b[^\n]*?\s-p ?)` + secretValue,
		`(?i)(\bcookie:\s*)\S+=[^\n"']*`,
		`(?i)(\bbearer\s+)[\w.~+/=-]{8,}`,
		// Vendor keys, JWTs and Quorate's own tokens, by their prefixes.
		`\b(?:sk-|[sr]k_(?:live|test)_|whsec_|gh[opusr]_|github_pat_|glpat-|xox[a-z]-|xapp-|A[KS]IA|AIza|ya29\.|GOCSPX-|eyJ|SG\.|hvs\.|pypi-Ag|dckr_pat_|qrt_|qcb_|quorate-(?:cluster-key|seal)-)[\w.+/=-]{12,}`,
		`\b(?:hf_|npm_|gsk_|xai-|pplx-|r8_|dop_v1_|shpat_|lin_api_|AGE-SECRET-KEY-)[A-Za-z0-9]{20,}`,
	} {
		list = append(list, regexp.MustCompile(pattern))
	}
	return list
})

// Redact replaces recognizable secrets in free text with "[redacted]". Call it before truncating:
// part of a secret may no longer be recognizable.
//
// The ledger redacts audit records with its own, smaller set of patterns. That set is frozen,
// because replicas hash its output; this one may grow in any release.
func Redact(s string) string {
	if s == "" {
		return s
	}
	for _, pattern := range secretPatterns() {
		s = pattern.ReplaceAllString(s, "${1}[redacted]${2}")
	}
	return s
}
