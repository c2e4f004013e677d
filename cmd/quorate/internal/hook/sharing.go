package hook

import (
	"os"
	"strconv"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api/text"
)

// maxRedacted bounds the bytes of a prompt that are scanned for secrets. The rest is discarded.
const maxRedacted = 16 << 10

// redactedExcerpt returns at most n characters of s without its secrets.
func redactedExcerpt(s string, n int) string {
	if len(s) > maxRedacted { // cut at a word boundary, because a truncated secret would not be recognized
		s = s[:max(0, strings.LastIndexAny(s[:maxRedacted], " \t\r\n"))]
	}
	return display.Short(text.Redact(s), n)
}

// shareable returns the part of a prompt or an answer that may be stored and shown to others.
func (s *session) shareable(raw string) string {
	if !s.sharesPrompts {
		return ""
	}
	return redactedExcerpt(raw, MaxExcerpt)
}

// applySharing applies the current prompt sharing setting to text that an earlier hook call has stored. An
// environment variable can disable sharing, but cannot enable it.
func (s *session) applySharing(x *logins.Agent) {
	s.sharesPrompts = !x.PrivatePrompts
	if value := os.Getenv("QUORATE_SHARE_PROMPTS"); value != "" {
		on, err := strconv.ParseBool(value)
		s.sharesPrompts = s.sharesPrompts && err == nil && on
	}
	if !s.sharesPrompts || !s.Redacted {
		s.Prompt, s.Answer, s.Redacted = s.shareable(s.Prompt), s.shareable(s.Answer), true
	}
}
