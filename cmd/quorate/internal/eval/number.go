package eval

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/text"
)

const (
	// unsigned matches 1 1/2, 1,234.5, 1 234, .5, 1e-3 and 3/4. The exponent is short, because numbers are exact.
	unsigned = `(?:\d+ [1-9]\d?/[1-9]\d*\b|(?:(?:[1-9]\d{0,2}(?:(?:,\d{3})+|(?: \d{3})+)\b|\d+)(?:\.\d+)?|\.\d+)(?:[eE][-+]?\d{1,3}\b|/[1-9]\d*\b)?)`
	// maxNumberBytes limits the digits that are converted, which takes quadratic time.
	maxNumberBytes = 1024
)

var (
	// number has the groups sign and digits. A hyphen after a word or a number is not a sign.
	number = regexp.MustCompile(`(?:(?:^|[^\w)])([-−])[$€£¥]?)?(` + unsigned + `)`)
	// finalAnswer matches the last line of a worked solution in the GSM8K data set.
	finalAnswer = regexp.MustCompile(`(?m)^#### *[-−]?\$?` + unsigned + `\s*\z`)
	// answerMarker precedes the final answer of a worked solution.
	answerMarker = regexp.MustCompile(`#### *[-−]?\$?\.?\d|\\boxed\{`)
	// decimalComma matches a value in which the comma cannot separate thousands.
	decimalComma   = regexp.MustCompile(`^[-−]?(?:0,\d+|\d+,(?:\d{1,2}|\d{4,})|\d{4,},\d+|\d{1,3}(?: \d{3})+,\d+)$`)
	thousandsOrNot = regexp.MustCompile(`^[-−]?[1-9]\d{0,2}[,.]\d{3}$`)
	// accounting matches the forms in which spreadsheets may mean a negative number.
	accounting  = regexp.MustCompile(`^\([$€£¥]?[\d.,]+\)$|^[\d.,]+-$`)
	mixedNumber = regexp.MustCompile(`^(\d+) (\d\d?/\d+)$`)
	separators  = strings.NewReplacer(",", "", " ", "")
)

// finalNumber returns the number after the last answer marker, or else the last number. ambiguous is true
// if it was chosen among several without a marker. The number is nil if there is none, or if it is only
// a part of the answer, as in 2^10.
func finalNumber(s string) (n *big.Rat, ambiguous bool) {
	s, marked := answerText(s)
	all := slices.DeleteFunc(number.FindAllStringSubmatchIndex(s, -1), func(m []int) bool { return inName(s, m[4]) })
	if len(all) == 0 {
		return nil, false
	} else if marked {
		all = all[:1]
	}
	m, ambiguous := all[len(all)-1], len(all) > 1
	digits, start, negative := s[m[4]:m[5]], m[4], m[2] >= 0
	if negative {
		start = m[2]
	}
	if len(digits) > maxNumberBytes || !standsAlone(s, start, m[5]) {
		return nil, ambiguous
	}
	if !negative && start > 0 && digits[0] == '.' && !strings.ContainsAny(s[start-1:start], " \n\t=(:${") { // a full stop or an ellipsis
		digits = digits[1:]
	}
	if n = valueOf(digits); negative {
		n.Neg(n)
	}
	return n, ambiguous
}

// answerText returns the part of s that has the final number, in plain notation. marked is true if it follows
// an answer marker. It is empty for a box that holds anything but a plain number.
func answerText(s string) (_ string, marked bool) {
	s = plainNotation(s)
	if marks := answerMarker.FindAllStringIndex(s, -1); marks != nil {
		s, marked = s[marks[len(marks)-1][0]:], true
	}
	rest, boxed := strings.CutPrefix(s, boxStart)
	if boxed {
		s = boxContent(rest)
	}
	if decimalComma.MatchString(s) {
		s = strings.Replace(s, ",", ".", 1)
	}
	if !boxed {
		return s, marked
	} else if !plainBox.MatchString(s) {
		return "", true
	}
	return s[max(strings.LastIndex(s, "="), strings.LastIndex(s, `\approx`), 0):], true
}

// valueOf converts a match of the pattern unsigned, which matches only valid numbers.
func valueOf(digits string) *big.Rat {
	if m := mixedNumber.FindStringSubmatch(digits); m != nil {
		return new(big.Rat).Add(valueOf(m[1]), valueOf(m[2]))
	}
	numerator, denominator, isFraction := strings.Cut(separators.Replace(digits), "/")
	n, _ := new(big.Rat).SetString(numerator)
	if isFraction {
		n.Quo(n, valueOf(denominator))
	}
	return n
}

// tolerance is the greatest accepted difference between two numbers.
type tolerance struct {
	amount   *big.Rat
	relative bool
}

var toleranceForm = regexp.MustCompile(`^(\d{0,20}\.?\d{1,20}(?:[eE][-+]?\d{1,3})?) ?(%?)$`)

func parseTolerance(s string) (tolerance, error) {
	m := toleranceForm.FindStringSubmatch(cmp.Or(strings.TrimSpace(s), "0"))
	if m == nil {
		return tolerance{}, fmt.Errorf("the tolerance %q is neither an amount such as 0.01 nor a share such as 1%%", s)
	}
	amount, _ := new(big.Rat).SetString(m[1]) // the pattern matches only valid numbers
	return tolerance{amount, m[2] != ""}, nil
}

func (t tolerance) accepts(got, want *big.Rat) bool {
	limit := t.amount
	if t.relative {
		limit = new(big.Rat).Mul(t.amount, new(big.Rat).Abs(want))
		limit.Quo(limit, big.NewRat(100, 1))
	}
	difference := new(big.Rat).Sub(got, want)
	return difference.Abs(difference).Cmp(limit) <= 0
}

// numericMatcher compares the final number of a result with that of the expected value.
func numericMatcher(k *check, expected json.RawMessage) (matcher, error) {
	within, err := parseTolerance(k.Tolerance)
	if err != nil {
		return nil, err
	}
	want, ambiguous := finalNumber(textOf(expected))
	switch {
	case want == nil:
		return nil, fmt.Errorf("the expected value %s has no number that stands alone; write a plain number, or use another scorer", text.Excerpt(expected))
	case accounting.MatchString(textOf(expected)):
		return nil, fmt.Errorf("the expected value %s may be negative; write it with or without a leading minus sign", text.Excerpt(expected))
	case ambiguous:
		return nil, fmt.Errorf("the expected value %s has several numbers; keep one, or put #### before the answer", text.Excerpt(expected))
	case k.ambiguousComma && thousandsOrNot.MatchString(textOf(expected)):
		return nil, fmt.Errorf("the expected value %s may or may not have a thousands separator; remove the separator, or append a 0 to the decimals", expected)
	}
	return func(a *answer) (bool, string) {
		got, ambiguous := finalNumber(a.text)
		switch {
		case ambiguous && (a.value[0] == '{' || a.value[0] == '['):
			return false, "the result has several numbers; select one with --result-field"
		case got == nil:
			return false, "the final answer is not a plain number"
		}
		return within.accepts(got, want), fmt.Sprintf("the final number is %s, not %s", decimal(got), decimal(want))
	}, nil
}

func decimal(n *big.Rat) string {
	if digits, exact := n.FloatPrec(); exact {
		return text.Excerpt([]byte(n.FloatString(digits)))
	}
	return text.Excerpt([]byte(n.RatString()))
}
