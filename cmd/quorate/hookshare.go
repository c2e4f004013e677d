package main

import (
	"os"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api/text"
)

// maxRedacted bounds the bytes of a prompt that are scanned for secrets. The rest is discarded.
const maxRedacted = 16 << 10

// redactedExcerpt returns at most n characters of s without its secrets.
func redactedExcerpt(s string, n int) string {
	if len(s) > maxRedacted { // cut between words: part of a secret is not recognizable
		s = s[:max(0, strings.LastIndexAny(s[:maxRedacted], " \t\r\n"))]
	}
	return short(text.Redact(s), n)
}

// shareable returns the part of a prompt or an answer that may be stored and shown to others.
func (s *codingSession) shareable(said string) string {
	if !s.sharesPrompts {
		return ""
	}
	return redactedExcerpt(said, maxNote)
}

// applySharing applies the current setting to text that an earlier call, or release, has stored.
// The environment can only turn sharing off.
func (s *codingSession) applySharing(x *agentLogin) {
	s.sharesPrompts = !x.PrivatePrompts
	if value := os.Getenv("QUORATE_SHARE_PROMPTS"); value != "" {
		on, err := strconv.ParseBool(value)
		s.sharesPrompts = s.sharesPrompts && err == nil && on
	}
	if !s.sharesPrompts || !s.Redacted {
		s.Asked, s.Answered, s.Redacted = s.shareable(s.Asked), s.shareable(s.Answered), true
	}
}

// showSharing prints whether the agent will share prompts, and reports whether the setting changes.
func (p *agentPlan) showSharing(con console) (changed bool) {
	if p.privatePrompts {
		say(con.out, "  Prompts and answers are not shared.\n")
	} else {
		say(con.out, "  Prompts are shared: the cluster, other agents and their model providers see the first %d characters\n"+
			"  of prompts and answers, with recognizable secrets redacted. --no-share-prompts turns this off.\n", maxNote)
	}
	return p.login != nil && p.login.PrivatePrompts != p.privatePrompts
}

// saveSharing stores the setting where the hook reads it.
func (p *agentPlan) saveSharing() error {
	if p.login.PrivatePrompts == p.privatePrompts {
		return nil
	}
	p.login.PrivatePrompts = p.privatePrompts
	return p.login.save()
}
