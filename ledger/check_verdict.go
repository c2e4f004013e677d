package ledger

import "strings"

// defaultRefusal is the reason of a check that refuses a result without giving one.
const defaultRefusal = "the check refused it"

// maxQuotedBytes limits the part of an unreadable check result that its error quotes.
const maxQuotedBytes = 200

// ReadVerdict parses the result of a check task, as format 3 does. A verdict is one of:
//   - true or false;
//   - the word yes, no, true, false, pass, fail, passed or failed, in any case;
//   - an object with one of these in its member "passed" or "pass", an optional "reason", and no "error";
//   - a JSON string with one of these, bare or in a Markdown code fence.
//
// For anything else ok is false: the check neither passed nor refused the result.
func ReadVerdict(result []byte) (passed bool, reason string, ok bool) {
	text := strings.Trim(string(result), jsonSpace)
	if s, isText := decodeString([]byte(text)); isText {
		text = unfence(strings.Trim(s, jsonSpace))
	}
	says := verdictWord(text)
	if b := []byte(text); len(b) > 0 && b[0] == '{' && jsonLength(b) == len(b) {
		says, reason = verdictObject(b)
	}
	if says == verdictNo && reason == "" {
		reason = defaultRefusal
	}
	return says == verdictYes, reason, says != verdictUnknown
}

const jsonSpace = " \t\r\n"

func verdictWord(s string) verifyVerdict {
	b := []byte(strings.Trim(s, jsonSpace+`"*.!`))
	for i, c := range b { // ASCII only: Unicode's case tables change between releases of Go
		if 'A' <= c && c <= 'Z' {
			b[i] = c - 'A' + 'a'
		}
	}
	switch string(b) {
	case "true", "yes", "pass", "passed":
		return verdictYes
	case "false", "no", "fail", "failed":
		return verdictNo
	}
	return verdictUnknown
}

// verdictObject parses a verdict in the form of an object. Members that contradict each other are no verdict,
// and neither is an object that reports an error.
func verdictObject(b []byte) (says verifyVerdict, reason string) {
	found, broken := false, false
	eachMember(b, func(name string, value []byte) {
		switch name {
		case `"passed"`, `"pass"`:
			if v := verdictWord(string(value)); !found {
				says, found = v, true
			} else if v != says {
				says = verdictUnknown
			}
		case `"error"`:
			switch strings.Trim(string(value), jsonSpace) {
			case "null", "false", `""`, "{}", "[]":
			default:
				broken = true
			}
		case `"reason"`:
			s, _ := decodeString(value)
			reason = singleLine(s)
		}
	})
	if broken {
		return verdictUnknown, ""
	}
	return says, reason
}

// unfence returns the content of a Markdown code fence, or else s. The fence must end the text, and only one
// line that ends in a colon may introduce it: a fence among other text may be a quotation of the checked result.
func unfence(s string) string {
	const fence = "```"
	intro, rest, _ := strings.Cut(s, fence)
	body, closed := strings.CutSuffix(rest, fence)
	intro = strings.Trim(intro, jsonSpace)
	if !closed || intro != "" && (!strings.HasSuffix(intro, ":") || strings.Contains(intro, "\n")) {
		return s
	}
	return strings.Trim(strings.TrimPrefix(strings.TrimPrefix(body, "json"), "JSON"), jsonSpace)
}

// singleLine replaces control characters with spaces, and trims the text.
func singleLine(s string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r <= 0x9f {
			return ' '
		}
		return r
	}, s), " ")
}

// lacksVerdict reports whether e is a check task for which result is no verdict.
func (t *Tasks) lacksVerdict(e *entry, result []byte) bool {
	if e.x == nil || e.x.Role != RoleCheck || t.journal.rules < Format3 {
		return false
	}
	_, _, ok := ReadVerdict(result)
	return !ok
}

// checkBroken fails the attempt of a check task whose result is no verdict, so that its retry policy applies.
// The checked task keeps waiting.
func (t *Tasks) checkBroken(i uint32, e *entry, c *Complete) Outcome {
	reason := `the check returned no verdict; want true, false or {"passed": false, "reason": "…"}, got ` + singleLine(cut(string(c.Result), maxQuotedBytes))
	if len(c.Result) == 0 {
		reason += "nothing"
	}
	t.settle(e)
	t.setResult(e, clone(c.Result))
	t.rec = Record{Verb: VerbFail, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis,
		StartedMillis: c.StartedMillis, StolenFrom: cut(c.StolenFrom, maxNameBytes), ResultDigest: digest(c.Result), Detail: "no verdict"}
	t.endAttempt(e, c.Agent, c.Epoch, endFailed)
	e.err = reason
	t.failed(i, e, t.afterFailure(e, true), true)
	o := e.outcome(OK, false)
	o.Detail = reason
	return o
}
