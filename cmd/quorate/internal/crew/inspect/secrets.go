package inspect

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
	"github.com/quorate/quorate/node/api/text"
)

var (
	secretFile  = lazyregexp.New(`(^|/)(\.env(\.[\w.-]+)?|\.netrc|\.pgpass|\.git-credentials|id_(rsa|dsa|ecdsa|ed25519))$|\.(p12|pfx|jks|keystore|tfstate)$`)
	placeholder = lazyregexp.New(`(?i)example|sample|template|\.dist$|defaults|placeholder|change_?me|your|dummy|fake|xxxx`)
	privateKey  = lazyregexp.New(`-----BEGIN [A-Z0-9 ]*PRIVATE KEY[A-Z ]*-----(\s*$|(\\r|\\n| )+[\w+/]{16}|\\n")`)
	literal     = lazyregexp.New(`\w[\w.+/!#%^*~-]{7,}`)
	// generated matches text in which letters and digits alternate more often than in a name.
	generated = lazyregexp.New(`(\d+[A-Za-z]\D*){2}|[A-Za-z]\d{6}|[A-Za-z0-9]{20}`)
	// credential matches the text before a value that is secret even without a vendor's prefix.
	credential = lazyregexp.New(`(?i)(pass(wd|word)?|secret|token|(api|access|private|secret|account)[_-]?key|bearer|basic)\W+$|://([^\s/:@]*:)?$`)
)

// secretIn describes the secrets that a change adds to a file, or returns "".
func secretIn(f *File) string {
	if strings.Contains(f.New, "\x00") && !secretFile().MatchString(f.Path) {
		return ""
	}
	lines := strings.Split(f.New, "\n")
	found := slices.DeleteFunc(without(lines, strings.Split(f.Old, "\n")), func(line string) bool { return !hasSecret(f, line) })
	switch {
	case len(found) > 1:
		return fmt.Sprintf("possible secrets on line %d and %d more", slices.Index(lines, found[0])+1, len(found)-1)
	case len(found) == 1:
		return fmt.Sprintf("a possible secret on line %d", slices.Index(lines, found[0])+1)
	case f.OldPath == "" && f.New != "" && secretFile().MatchString(f.Path) && !placeholder().MatchString(f.Path):
		return "a file that usually holds credentials"
	}
	return ""
}

// MayRevealSecret reports whether a file's patch may show a secret, also in a deleted or an unchanged line.
func MayRevealSecret(f *File, patch string) bool {
	isKey := strings.Contains(f.Old, "PRIVATE KEY") || strings.Contains(f.New, "PRIVATE KEY")
	return isKey || secretFile().MatchString(f.OldPath) || secretIn(&File{FileStat: f.FileStat, New: patch}) != ""
}

// hasSecret narrows [text.Redact] to literal values. Alone, that would also match code such as token := next().
func hasSecret(f *File, line string) bool {
	const window = 64 // bytes around a value; a minified file is one line
	for _, at := range literal().FindAllStringIndex(line, -1) {
		before, value, after := line[max(0, at[0]-window):at[0]], line[at[0]:at[1]], line[at[1]:min(len(line), at[1]+window)]
		random := generated().MatchString(value)
		plainJSON := strings.HasPrefix(value, "eyJ") && strings.Count(value, ".") < 2 // not a JWT
		if start := value[:min(len(value), window)]; random && !plainJSON && text.Redact(start) != start && !strings.Contains(f.Old, value) {
			return true
		}
		if !strings.ContainsAny(value, "0123456789") || !credential().MatchString(before) || placeholder().MatchString(value) || testRank(f.Path) > 0 {
			continue
		}
		quoted := (strings.Count(before, `"`)+strings.Count(before, "'")+strings.Count(before, "`"))%2 == 1
		isValue := quoted || !code().MatchString(f.Path) || shellFile().MatchString(f.Path)
		password := strings.Contains(strings.ToLower(before), "passw") || strings.HasPrefix(after, "@") && !strings.HasPrefix(after, "@localhost")
		if isValue && (random || password) && !strings.Contains(text.Redact(before+value+after), value) && !strings.Contains(f.Old, value) {
			return true
		}
	}
	return privateKey().MatchString(line)
}
