package execagent

import (
	"cmp"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

// shownCommandBytes limits the readable command line in a request. The digest covers the rest.
const shownCommandBytes = 16 << 10

// digestRounds is the PBKDF2 iteration count. Anyone who can read the task sees the digest, so each
// guess of a redacted password should cost about 100 ms.
const digestRounds = 200_000

// performance returns the description of an action's command that is sent to the cluster. It is
// deterministic for a given command and idempotency key.
func performance(a *api.ActionRequest, command []string, stdin []byte) (p api.Performance, err error) {
	shown, whole := redact(command)
	for room, i := shownCommandBytes, 0; i < len(shown); i++ {
		if room -= len(shown[i]) + 1; room < 0 {
			shown, whole = append(shown[:i:i], fmt.Sprintf("[%d more arguments]", len(shown)-i)), false
			break
		}
	}
	p.Command = shown
	if !whole {
		var exact []byte
		for _, arg := range command {
			exact = append(binary.AppendUvarint(exact, uint64(len(arg))), arg...)
		}
		salt := cmp.Or(a.FleetID, "default") + "\x00" + a.IdempotencyKey
		b, err := pbkdf2.Key(sha256.New, string(exact), []byte(salt), digestRounds, sha256.Size)
		if err != nil {
			return p, fmt.Errorf("execagent: command digest: %w", err)
		}
		p.CommandDigest = "pbkdf2-sha256:" + hex.EncodeToString(b)
	}
	if stdin != nil {
		p.StdinDigest = fmt.Sprintf("%x", sha256.Sum256(stdin))
	}
	return p, nil
}

// redacted replaces a secret.
const redacted = "[redacted]"

// secretWord matches the suffix of flag and variable names that hold secrets.
const secretWord = `(?:passw(?:or)?d|passphrase|secret|token|api[_-]?key|access[_-]?key|private[_-]?key|credentials?|authorization)`

var (
	secretFlag  = regexp.MustCompile(`(?i)^--?[\w.-]*` + secretWord + `$`) // its value is the next argument
	userFlag    = regexp.MustCompile(`^(?:-u|--user|--proxy-user)$`)       // curl's name:password
	namedSecret = regexp.MustCompile(`^([^\s:]*[^\s:\d][^\s:]*:).+`)
	secretParts = []*regexp.Regexp{
		regexp.MustCompile(`(?s)()-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----.*`),
		regexp.MustCompile(`(?i)([\w.-]*` + secretWord + `["']?\s*[=:]\s*(?:bearer |basic )?)(?:"[^"]*"?|'[^']*'?|[^\s,;&"']+)`),
		regexp.MustCompile(`(?i)(\b(?:bearer|basic)\s+)[a-z0-9._~+/=-]{8,}`),
		regexp.MustCompile(`(\b[a-z][a-z0-9+.-]*://[^\s/:@]*:)[^\s/@]+(@)`),
		regexp.MustCompile(`()\b(?:sk-|gh[opusr]_|github_pat_|glpat-|xox[abprs]-|AKIA|ASIA|AIza|eyJ)[A-Za-z0-9._-]{12,}`),
	}
)

// redact removes likely secrets from a command line, as the ledger does for free text. It also
// removes the values of flags with secret-like names. whole reports that the command is unchanged.
func redact(command []string) (shown []string, whole bool) {
	shown, whole = make([]string, len(command)), true
	for i, arg := range command {
		s := arg
		switch {
		case i == 0:
		case secretFlag.MatchString(command[i-1]) && !strings.HasPrefix(arg, "-"):
			s = redacted
		case userFlag.MatchString(command[i-1]):
			s = namedSecret.ReplaceAllString(arg, "${1}"+redacted)
		}
		for _, x := range secretParts {
			s = x.ReplaceAllString(s, "${1}"+redacted+"${2}")
		}
		shown[i], whole = strings.ToValidUTF8(s, "\uFFFD"), whole && s == arg && utf8.ValidString(s)
	}
	return shown, whole
}
