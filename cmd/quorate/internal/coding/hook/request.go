package hook

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// Limits of the text in a handoff context, in bytes of JSON.
const (
	// MaxRequestBytes limits all prompts together. The first prompt and the newest ones are kept.
	MaxRequestBytes = 32 << 10
	// minLaterBytes is the part of MaxRequestBytes that is left for later prompts if the first one is huge.
	minLaterBytes  = 4 << 10
	maxAnswerBytes = 6 << 10
)

// request is what the user has asked of a session. All its text is redacted.
type request struct {
	Prompts   []string `json:"prompts,omitempty"`
	Dropped   int      `json:"dropped,omitempty"`   // prompts that were removed after the first
	Inherited string   `json:"inherited,omitempty"` // the request of the session whose task this one has taken over
}

// record keeps the text of an event for the handoff context.
func (s *session) record(e coding.Event) {
	if !s.sharesPrompts || e.Subagent != "" {
		return
	}
	s.Transcript = cmp.Or(e.Transcript, s.Transcript)
	switch {
	case strings.TrimSpace(e.Text) == "":
	case e.Kind == coding.Stop:
		s.Answer = redactedText(e.Text, maxAnswerBytes)
	case e.Kind == coding.Prompt:
		p := s.Request.add(e.Text)
		// The reservation reason follows the work, but not a short reply such as "yes" or "use euros".
		if n := significantWords(p); n >= 3 || n > 0 && significantWords(s.Prompt) == 0 || s.Prompt == "" {
			s.Prompt = display.Short(p, MaxExcerpt)
		}
	}
}

// add appends a prompt and returns it as stored.
func (r *request) add(raw string) string {
	room := MaxRequestBytes - minLaterBytes
	if len(r.Prompts) > 0 {
		room = MaxRequestBytes - encodedLen(r.Prompts[0])
	}
	p := redactedText(strings.TrimSpace(raw), room-promptOverhead)
	r.Prompts = append(r.Prompts, p)
	r.trim()
	return p
}

// promptOverhead is room for the heading of a prompt and for the note about dropped prompts.
const promptOverhead = 192

// trim removes the oldest prompts after the first until the request fits.
func (r *request) trim() {
	for len(r.Prompts) > 2 && encodedLen(r.own()) > MaxRequestBytes {
		r.Prompts, r.Dropped = slices.Delete(r.Prompts, 1, 2), r.Dropped+1
	}
}

// own returns the session's prompts as one text.
func (r *request) own() string {
	var b []byte
	for i, p := range r.Prompts {
		if i == 1 && r.Dropped > 0 {
			b = fmt.Appendf(b, "\n\n[cut: prompts 2 to %d, because the request exceeds %d KiB; see the transcript]", r.Dropped+1, MaxRequestBytes>>10)
		}
		if i > 0 {
			b = fmt.Appendf(b, "\n\n[prompt %d]\n", i+1+r.Dropped)
		}
		b = append(b, p...)
	}
	return string(b)
}

// String returns the whole request, starting with the inherited one.
func (r *request) String() string {
	own := r.own()
	if r.Inherited == "" || own == "" {
		return r.Inherited + own
	}
	own = shorten(own, max(minLaterBytes, MaxRequestBytes-encodedLen(r.Inherited)))
	return shorten(r.Inherited, MaxRequestBytes-encodedLen(own)) + "\n\n[after the handoff]\n" + own
}

// title returns an excerpt of the first prompt that is more than a greeting or a confirmation.
func (r *request) title() string {
	if len(r.Prompts) == 0 {
		return ""
	}
	at := slices.IndexFunc(r.Prompts, func(p string) bool { return significantWords(p) > 0 })
	return display.Short(r.Prompts[max(at, 0)], MaxExcerpt)
}

// fillers are the words of greetings and confirmations.
var fillers = strings.Fields("y yes yeah yep no ok okay sure please thanks thank you go ahead on do it that and so continue proceed " +
	"looks sounds good great fine right lgtm hi hello hey")

// significantWords counts the words of a prompt that are not fillers. Scripts without spaces count by length.
func significantWords(p string) (n int) {
	const bytesPerWord = 12
	for w := range strings.FieldsFuncSeq(strings.ToLower(p), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		if !slices.Contains(fillers, w) {
			n += 1 + len(w)/bytesPerWord
		}
	}
	return n
}
