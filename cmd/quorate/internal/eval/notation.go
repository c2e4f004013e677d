package eval

import (
	"regexp"
	"strings"
)

// spacing replaces typographic and LaTeX forms of spaces, separators and signs with plain ones.
var spacing = strings.NewReplacer("\u00a0", " ", "\u2007", " ", "\u2009", " ", "\u200a", " ", "\u202f", " ", "–", "-", "−", "-",
	`,\!`, ",", `{,}`, ",", `\!`, "", `\,`, " ", `\;`, " ", `\:`, " ", `\ `, " ", `\$`, "$", `\%`, "%", `^\circ`, "°", `^{\circ}`, "°")

// rewrites are applied in order. They turn other notations of a number into those of the pattern number.
var rewrites = []struct {
	from *regexp.Regexp
	to   string
}{
	{regexp.MustCompile(`\\(?:text(?:bf|rm)?|math(?:bf|rm)|mbox)\{ *(-?\$?[\d.,]+) *\}`), "$1"},
	{regexp.MustCompile(` *\\(?:text(?:bf|rm)?|math(?:bf|rm)|mbox)\{ *([^{}]*)\}`), " $1"},
	{regexp.MustCompile(`(\d) *(\\[dt]?frac)`), "$1 $2"}, // a mixed number
	{regexp.MustCompile(`\\[dt]?frac *(?:\{(-?\d+)\}|(\d)) *(?:\{(\d+)\}|(\d))`), "$1$2/$3$4"},
	{regexp.MustCompile(`(\d) *(?:\\times|\\cdot|[×·x*]) *10\^(?:\{([-+]?\d{1,3})\}|([-+]?\d{1,3})\b)`), "${1}e$2$3"},
	// The exponent of a unit is not a number of the answer.
	{regexp.MustCompile(`([\d /·](?:[kdcmµn]?m|s|sec|ft|in|yd|mi|units?|feet|inch(?:es)?|yards?|miles?|[a-z]*met(?:er|re)s?))\^(?:\{-?\d\}|-?\d\b)`), "$1"},
}

func plainNotation(s string) string {
	s = spacing.Replace(strings.TrimSpace(s))
	for _, r := range rewrites {
		s = r.from.ReplaceAllString(s, r.to)
	}
	return s
}

const boxStart = `\boxed{`

// plainBox matches a box that holds one number, with at most a variable before it and a unit after it.
var plainBox = regexp.MustCompile(`^(?:.*(?:=|\\approx))? *[-+]?[$€£¥]? ?-?` + unsigned + ` *[%°$€£¥]?[\pL ²³/.]*$`)

// boxContent returns the text up to the brace that closes a box, or "" if there is none.
func boxContent(s string) string {
	depth := 1
	for i := range len(s) {
		if s[i] == '{' {
			depth++
		} else if s[i] == '}' {
			if depth--; depth == 0 {
				return strings.TrimSpace(s[:i])
			}
		}
	}
	return ""
}

// contextBytes is the length of the text before and after a number that is examined.
const contextBytes = 24

var (
	// nameBefore precedes the digits of a name such as CO2 or x_1, unless currencyBefore matches too.
	nameBefore     = regexp.MustCompile(`(?:^|[^\\a-zA-Z])[a-zA-Z]+(?:_\{?)?$`)
	currencyBefore = regexp.MustCompile(`\b(?:USD|EUR|GBP|CHF|INR|Rs)$`)
	// operatorBefore and operatorAfter adjoin a number that is part of an expression, a range, a time or a list.
	operatorBefore = regexp.MustCompile(`(?:[\^√∛±≤≥×÷] ?[{(]?|/ ?|\}\{| [<>]=? ?|\d[,.:'’]|\d\*\*|(?:[\d)}π]|\b[a-z]) ?[-+*·] ?\$?|\d x |` +
		`(?:\\(?:[dt]?frac|binom|times|cdot|div|pm|[lg]eq?|overline)|\b(?:sqrt|log|ln|sin|cos|tan))(?:\[\d\])? ?[{(]?)$`)
	operatorAfter = regexp.MustCompile(`^(?:[\^\p{No}]|[,.:'’]\d|[abcijknxyzKMB](?:\b|\d)|\.?\\(?:overline|bar|dot)|\*(?:pi|[a-z])\b|` +
		` ?(?:[π√∛×÷±]|\\(?:sqrt|pi|[dt]?frac|times|cdot|div|pm|log|ln|sin|cos|tan)|(?:pi|sqrt|thousand|[mb]illion|trillion)\b|[-+*/] ?\d|\+ ?[a-z]\b))`)
)

func contextBefore(s string, at int) string { return s[max(at-contextBytes, 0):at] }

// inName reports whether the number at an offset belongs to a name.
func inName(s string, at int) bool {
	before := contextBefore(s, at)
	return s[at] != '.' && nameBefore.MatchString(before) && !currencyBefore.MatchString(before) && !operatorBefore.MatchString(before)
}

// standsAlone reports whether s[start:end] is a whole answer, and not one term of it.
func standsAlone(s string, start, end int) bool {
	before := contextBefore(s, start)
	if s[start] == '.' && before != "" && strings.Contains("0123456789", before[len(before)-1:]) { // 1.2.3
		return false
	}
	return !operatorBefore.MatchString(before) && !operatorAfter.MatchString(s[end:min(end+contextBytes, len(s))])
}
