package eval

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// The types of checks. The last three exist only as promptfoo assertions.
const (
	scoreExact    = "exact"
	scorePrefix   = "prefix"
	scoreNumeric  = "numeric"
	scoreContains = "contains"
	scoreRegex    = "regex"
	scoreSchema   = "schema"
	scoreCEL      = "cel"
	scoreJudge    = "judge"

	scoreStartsWith   = "starts-with"
	scoreIsJSON       = "is-json"
	scoreContainsJSON = "contains-json"
)

var scorers = []string{scoreExact, scorePrefix, scoreNumeric, scoreContains, scoreRegex, scoreSchema, scoreCEL, scoreJudge}

func unknownScorer(name string) error {
	return fmt.Errorf("unknown scorer %q; use one of %s", name, strings.Join(scorers, ", "))
}

// check is one condition on a result. Its exported fields are part of the set's digest.
type check struct {
	Type       string            `json:"type"`
	Values     []json.RawMessage `json:"values,omitempty"`
	All        bool              `json:"all,omitempty"` // every value must match, not just one
	Not        bool              `json:"not,omitempty"`
	IgnoreCase bool              `json:"ignore_case,omitempty"`
	Tolerance  string            `json:"tolerance,omitempty"`
	Rubric     string            `json:"rubric,omitempty"`
	Weight     float64           `json:"weight"`

	ambiguousComma bool      // the values are from a table whose locale may use a decimal comma
	matchers       []matcher // one for each value; none for a judge
}

// answer is a result to be scored.
type answer struct {
	value           json.RawMessage
	text            string // see textOf
	input, expected json.RawMessage
}

// matcher reports whether an answer matches one value and, if it does not, why.
type matcher func(*answer) (ok bool, why string)

// compile prepares a check's matchers.
func (r *reader) compile(k *check) error {
	if k.Type == scoreJudge {
		if r.used["judge"] = true; r.Judge == "" {
			return errors.New("the scorer judge needs --judge ACTION:TARGET")
		}
		return nil
	}
	if len(k.Values) == 0 {
		return fmt.Errorf("the list of values for %s is empty", k.Type)
	}
	k.matchers = nil
	for _, v := range k.Values {
		key := fmt.Sprint(k.Type, k.IgnoreCase, k.Tolerance, k.ambiguousComma, string(v))
		if r.compiled[key] == nil {
			m, err := r.newMatcher(k, v)
			if err != nil {
				return err
			}
			r.compiled[key] = m
		}
		k.matchers = append(k.matchers, r.compiled[key])
	}
	return nil
}

func (r *reader) newMatcher(k *check, v json.RawMessage) (matcher, error) {
	fold := func(s string) string {
		if s = norm.NFC.String(strings.ReplaceAll(s, "\r\n", "\n")); k.IgnoreCase {
			return strings.ToLower(s)
		}
		return s
	}
	want, shown := fold(textOf(v)), text.Excerpt(v)
	if want == "" && k.Type != scoreExact {
		return nil, fmt.Errorf("the value for %s is empty, so every result would match", k.Type)
	}
	switch k.Type {
	case scoreExact:
		return func(a *answer) (bool, string) {
			return strings.TrimSpace(fold(a.text)) == strings.TrimSpace(want) && len(a.value) > 0 || sameValue(a.value, v), "it does not equal " + shown
		}, nil
	case scorePrefix:
		return func(a *answer) (bool, string) {
			return startsWithWord(strings.TrimSpace(fold(a.text)), strings.TrimSpace(want)) || sameValue(a.value, v), "it does not start with " + shown
		}, nil
	case scoreStartsWith:
		return func(a *answer) (bool, string) {
			return strings.HasPrefix(fold(a.text), want), "it does not start with " + shown
		}, nil
	case scoreContains:
		return func(a *answer) (bool, string) {
			return strings.Contains(fold(a.text), want), "it does not contain " + shown
		}, nil
	case scoreRegex:
		return r.regexMatcher(textOf(v), k.IgnoreCase)
	case scoreNumeric:
		return numericMatcher(k, v)
	case scoreCEL:
		return r.gateMatcher(api.Gate{Expression: textOf(v)})
	case scoreSchema:
		return r.gateMatcher(api.Gate{Schema: embedded(v)})
	}
	return r.jsonMatcher(k.Type == scoreContainsJSON, embedded(v))
}

// sameValue reports whether a result equals the expected value as JSON. Text is compared with the value
// that it spells, except that expected text is never read as a number: "1.10" is not 1.1.
func sameValue(result, expected json.RawMessage) bool {
	s, isText := stringOf(expected)
	switch {
	case !isText:
		return text.Same(embedded(result), expected)
	case string(result) == "true" || string(result) == "false": // spreadsheets write TRUE
		return strings.EqualFold(strings.TrimSpace(s), string(result))
	}
	return text.Same(structured(result), structured(expected))
}

// startsWithWord reports whether s starts with prefix, and the prefix does not end inside a word or number.
func startsWithWord(s, prefix string) bool {
	rest, ok := strings.CutPrefix(s, prefix)
	last, _ := utf8.DecodeLastRuneInString(prefix)
	next, _ := utf8.DecodeRuneInString(rest)
	if unicode.IsDigit(last) && len(rest) > 1 && (next == '.' || next == ',') {
		next = rune(rest[1])
		return ok && !unicode.IsDigit(next)
	}
	return ok && !(inWord(last) && inWord(next))
}

func inWord(c rune) bool {
	return unicode.IsDigit(c) || unicode.In(c, unicode.Latin, unicode.Greek, unicode.Cyrillic)
}

// regexMatcher leaves the patterns that RE2 lacks, such as lookahead, to a gate. The others need no step limit.
func (r *reader) regexMatcher(pattern string, ignoreCase bool) (matcher, error) {
	flags := ""
	if ignoreCase {
		flags = "(?i)"
	}
	re, err := regexp.Compile(flags + pattern)
	if err != nil {
		gate, err := r.gateMatcher(api.Gate{Schema: encode(object{"pattern": encode(flags + pattern)})})
		return func(a *answer) (bool, string) { return gate(&answer{value: encode(a.text)}) }, err
	}
	return func(a *answer) (bool, string) {
		return re.MatchString(a.text), "it does not match " + text.Excerpt([]byte(pattern))
	}, nil
}

func (r *reader) gateMatcher(g api.Gate) (matcher, error) {
	failures, err := r.Gates.Compile(g)
	if err != nil {
		return nil, err
	}
	return func(a *answer) (bool, string) {
		why := failures(a.input, a.value, a.expected)
		return why == "", why
	}, nil
}

// maxJSONStarts limits how many opening brackets of a result are tried as the start of a JSON value.
const maxJSONStarts = 256

// jsonMatcher accepts a result that is JSON or, if within is set, contains a JSON object. The value must
// also match the schema, unless that is true.
func (r *reader) jsonMatcher(within bool, schema json.RawMessage) (matcher, error) {
	valid := func(*answer) (bool, string) { return true, "" }
	if string(schema) != "true" {
		var err error
		if valid, err = r.gateMatcher(api.Gate{Schema: schema}); err != nil {
			return nil, err
		}
	}
	return func(a *answer) (ok bool, why string) {
		if !within {
			if text.JSON([]byte(a.text)) != nil {
				return false, "it is not JSON"
			}
			return valid(&answer{value: json.RawMessage(a.text)})
		}
		why = "it contains no JSON object"
		for rest, tries := a.text, 0; !ok && tries < maxJSONStarts && strings.Contains(rest, "{"); tries++ {
			var v json.RawMessage
			if rest = rest[strings.IndexByte(rest, '{'):]; json.NewDecoder(strings.NewReader(rest)).Decode(&v) == nil {
				ok, why = valid(&answer{value: v})
			}
			rest = rest[max(len(v), 1):]
		}
		return ok, why
	}, nil
}

// mismatch says why a result is wrong.
type mismatch struct {
	why       string
	unequalTo json.RawMessage // set if the whole reason is that the result differs from this value
}

// isInequalityWith reports whether the reason is only that the result differs from a value, as excerpts show the two.
func (m mismatch) isInequalityWith(value json.RawMessage) bool {
	return m.unequalTo != nil && text.Excerpt(m.unequalTo) == text.Excerpt(value)
}

// holds evaluates a check that is not a judge, without its negation.
func (k *check) holds(a *answer) (ok bool, wrong mismatch) {
	for i, m := range k.matchers {
		ok, wrong.why = m(a)
		if k.Type == scoreExact {
			wrong.unequalTo = k.Values[i]
		}
		if ok != k.All {
			return ok, wrong
		}
	}
	if !ok && len(k.matchers) > 1 {
		wrong = mismatch{why: fmt.Sprintf("%s matches none of %s", k.Type, text.Excerpt(encode(k.Values)))}
	}
	return ok, wrong
}

// judgeFunc asks a judge whether an answer meets a check.
type judgeFunc func(*check, *answer) (ok bool, why string, err error)

// score is assess for callers that need only the text of a mismatch.
func (s *Set) score(c *Case, result json.RawMessage, judge judgeFunc) (ok bool, why string, err error) {
	ok, wrong, err := s.assess(c, result, judge)
	return ok, wrong.why, err
}

// assess decides whether a result is correct. An error means that a judge gave no verdict.
func (s *Set) assess(c *Case, result json.RawMessage, judge judgeFunc) (ok bool, wrong mismatch, err error) {
	if s.resultField != "" {
		var found bool
		if result, found = descend(result, s.resultField); !found {
			return false, mismatch{why: "the result has no field " + s.resultField}, nil
		}
	}
	a := &answer{value: unescape(result), text: textOf(result), input: c.Task.Input, expected: c.Expect}
	var passed, total float64
	for _, judged := range []bool{false, true} { // a judge costs money, so it runs last
		for i := range c.checks {
			k, reason := &c.checks[i], mismatch{}
			if (k.Type == scoreJudge) != judged || k.Weight == 0 {
				continue
			}
			if !judged {
				ok, reason = k.holds(a)
			} else if s.RejectEchoes && a.isEcho() {
				return false, mismatch{why: "it repeats the input"}, nil
			} else if ok, reason.why, err = judge(k, a); err != nil {
				return false, mismatch{}, err
			}
			if total += k.Weight; ok != k.Not {
				passed += k.Weight
				continue
			}
			wrong = reason
			if k.Not {
				wrong = mismatch{why: fmt.Sprintf("it matches not-%s %s", k.Type, text.Excerpt(encode(k.Values)))}
			}
			if c.threshold == nil {
				return false, wrong, nil
			}
		}
	}
	if c.threshold != nil && passed < *c.threshold*total-roundingError {
		return false, mismatch{why: fmt.Sprintf("the score %.2f is below the threshold %g: %s", passed/total, *c.threshold, wrong.why)}, nil
	}
	return true, mismatch{}, nil
}

// roundingError keeps a share that equals its threshold from falling below it.
const roundingError = 1e-9
