package journal

// The old and new value of an object are JSON. Redacting or truncating that as text breaks its syntax, and hides members
// that are no secrets. Since format 9, each string is therefore redacted by itself, and a large member is replaced whole.
// The result is part of the audit log, so any change to it needs a new format.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

const redactedString = `"` + shard.Redacted + `"`

// capabilityMembers hold capabilities. One such as secret:read is a name, although it looks like a labelled secret.
var capabilityMembers = []string{"capability", "capabilities", "auto_approve", "default_skill", "pool_grants", "demands", "inbound", "outbound"}

// boundValue returns an object's JSON without likely secrets, and within [wire.MaxValueBytes].
func boundValue(value string) string {
	b := []byte(value)
	if !strings.HasPrefix(value, "{") || rawjson.Length(b) != len(b) {
		return wire.Cut(shard.Redact(value), wire.MaxValueBytes)
	}
	return wire.Cut(shorten(redactJSON(b)), wire.MaxValueBytes)
}

// redactJSON redacts the strings in b, and the strings and numbers of members that have the name of a secret.
func redactJSON(b []byte) (out []byte) {
	members := []string{""} // for each open object or array, the name of the member that is being read
	inPrivateKey := false   // its lines may be separate strings
	for len(b) > 0 {
		size, member := 1, &members[len(members)-1]
		switch c := b[0]; {
		case c == '{' || c == '[':
			members = append(members, *member)
			out = append(out, c)
		case c == '}' || c == ']':
			members = members[:max(len(members)-1, 1)]
			out = append(out, c)
		case c == ',' || c == ':' || rawjson.IsSpace(c):
			out = append(out, c)
		default:
			size = max(rawjson.Length(b), 1)
			token, rest := b[:size], rawjson.SkipSpace(b[size:])
			text, isString := rawjson.DecodeString(token)
			isName := len(rest) > 0 && rest[0] == ':'
			isNumber := c == '-' || '0' <= c && c <= '9'
			isSecret := isString && inPrivateKey || (isString || isNumber) && namesSecret(*member)
			switch {
			case isName:
				*member = text
				out = appendRedacted(out, token, text)
			case isSecret:
				out = append(out, redactedString...)
			case slices.Contains(capabilityMembers, *member) && !shard.SecretName(text):
				out = append(out, token...)
			default:
				out = appendRedacted(out, token, text)
			}
			if strings.Contains(text, "PRIVATE KEY-----") {
				inPrivateKey = !strings.Contains(text, "-----END")
			}
		}
		b = b[size:]
	}
	return out
}

// namesSecret reports whether [shard.Redact] hides a value with this name.
func namesSecret(name string) bool { return !strings.HasSuffix(shard.Redact(name+"=value"), "=value") }

// appendRedacted appends a token, which keeps its escapes unless its text has a secret.
func appendRedacted(out, token []byte, text string) []byte {
	if redacted := shard.Redact(text); redacted != text {
		return rawjson.AppendQuoted(out, redacted)
	}
	return append(out, token...)
}

// shorten replaces the largest members of an object with their sizes and digests, until it fits into a record.
func shorten(object []byte) string {
	if len(object) <= wire.MaxValueBytes {
		return string(object)
	}
	type member struct{ name, value string }
	var members []*member
	rawjson.EachMember(object, func(name string, value []byte) { members = append(members, &member{name, string(value)}) })
	bySize := slices.Clone(members)
	slices.SortStableFunc(bySize, func(a, b *member) int { return len(b.value) - len(a.value) })
	excess := len(object) - wire.MaxValueBytes
	for _, m := range bySize {
		summary := fmt.Sprintf(`"[%d bytes, digest %.8x]"`, len(m.value), wire.Digest([]byte(m.value)))
		if excess <= 0 || len(summary) >= len(m.value) {
			break
		}
		excess -= len(m.value) - len(summary)
		m.value = summary
	}
	texts := make([]string, len(members))
	for i, m := range members {
		texts[i] = m.name + ":" + m.value
	}
	return "{" + strings.Join(texts, ",") + "}"
}
