package hook

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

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

// redactedHead returns the start of s without its secrets, in about n bytes, and the number of bytes cut.
func redactedHead(s string, n int) (head string, cut int) {
	head = s
	if len(s) > n { // cut at a word boundary, because a truncated secret would not be recognized
		at := strings.LastIndexAny(s[:n], " \t\r\n")
		if at < n/2 { // some scripts have no spaces
			at = max(at, strings.LastIndexFunc(s[:n], func(r rune) bool { return r > unicode.MaxLatin1 && r != utf8.RuneError }))
		}
		head = s[:max(0, at)]
	}
	return strings.ToValidUTF8(text.Redact(head), "\uFFFD"), len(s) - len(head)
}

// redactedText returns s without its secrets, in at most n bytes of JSON. It says so if it cuts the text.
func redactedText(s string, n int) string {
	head, cut := redactedHead(s, n)
	return shortenBy(head, n, cut)
}

// shorten cuts redacted text to at most n bytes of JSON, and says so.
func shorten(s string, n int) string { return shortenBy(s, n, 0) }

// shortenBy is like shorten for text from which some bytes were already cut.
func shortenBy(s string, n, cut int) string {
	const noteBytes = 96
	if cut == 0 && encodedLen(s) <= n {
		return s
	}
	head := s
	for room := max(0, n-noteBytes); encodedLen(head) > room; {
		head = strings.ToValidUTF8(head[:len(head)*room/encodedLen(head)], "")
	}
	return fmt.Sprintf("%s\n[cut: %d more bytes exceed the limit; see the transcript]", head, cut+len(s)-len(head))
}

// encodedLen returns the size of s in a JSON document.
func encodedLen(s string) int { return len(jsonOf(s)) - len(`""`) }

// applySharing applies the current prompt sharing setting to text that an earlier hook call has stored. An
// environment variable can disable sharing, but cannot enable it. It lasts for the session, because another
// process saves the context of a session that was killed.
func (s *session) applySharing(x *logins.Agent) {
	if value := os.Getenv("QUORATE_SHARE_PROMPTS"); value != "" {
		on, err := strconv.ParseBool(value)
		s.Private = s.Private || err != nil || !on
	}
	s.sharesPrompts = !x.PrivatePrompts && !s.Private
	if !s.sharesPrompts {
		s.Prompt, s.Answer, s.Transcript, s.Request = "", "", "", request{Inherited: s.Request.Inherited}
	} else if !s.Redacted {
		s.Prompt, s.Answer = redactedExcerpt(s.Prompt, MaxExcerpt), redactedExcerpt(s.Answer, MaxExcerpt)
	}
	s.Redacted = true
}
