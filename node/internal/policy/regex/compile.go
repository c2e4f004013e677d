package regex

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"unicode/utf16"
)

// MaxSize limits the instructions of a pattern. A character or class is one, and a repetition such as {100}
// multiplies its content.
const MaxSize = 50_000

// Regexp is a compiled pattern. It is safe for concurrent use.
type Regexp struct {
	text string
	main *program
	size int
}

// program is the pattern itself, or the content of one of its lookarounds.
type program struct {
	*syntax.Prog
	prefix          string           // every match starts with it
	anchored        bool             // every match starts at the beginning of the text
	looks           map[int]*program // by the number of the empty group that stands for the lookaround
	behind, negated bool
}

// String returns the pattern's source.
func (re *Regexp) String() string { return re.text }

// Size returns the approximate number of instructions.
func (re *Regexp) Size() int { return re.size }

// Compile parses a pattern.
func Compile(text string) (*Regexp, error) {
	tree, err := syntax.Parse(text, syntax.Perl)
	translated := err != nil
	if translated {
		var pattern string
		if pattern, err = translate(text); err == nil {
			tree, err = syntax.Parse(pattern, syntax.Perl)
		}
	}
	if e, ok := errors.AsType[*syntax.Error](err); ok && len(e.Expr) > len(text) {
		e.Expr = text // not the translation
	}
	if err != nil {
		return nil, err
	}
	re := &Regexp{text: text, size: sizeOf(tree)}
	if re.size > MaxSize {
		return nil, fmt.Errorf("the regular expression needs %d instructions; the limit is %d, so shorten it or lower its repeat counts", re.size, MaxSize)
	}
	re.main, err = compile(tree, translated)
	return re, err
}

func sizeOf(tree *syntax.Regexp) int {
	n := 1
	if tree.Op == syntax.OpLiteral {
		n = len(tree.Rune)
	}
	for _, sub := range tree.Sub {
		n += sizeOf(sub)
	}
	if tree.Op == syntax.OpRepeat {
		n *= max(tree.Min, tree.Max, 1)
	}
	return n
}

// lookGroup starts the name of a group that translate put in place of a lookaround.
const lookGroup = "quorate_look_"

func compile(tree *syntax.Regexp, translated bool) (p *program, err error) {
	p = &program{}
	if translated {
		p.looks = map[int]*program{}
		if err := p.extractLooks(tree); err != nil {
			return nil, err
		}
	}
	if p.Prog, err = syntax.Compile(tree.Simplify()); err != nil {
		return nil, err
	}
	p.prefix, _ = p.Prefix()
	p.anchored = p.StartCond()&syntax.EmptyBeginText != 0
	return p, nil
}

// extractLooks compiles the content of each outermost lookaround, and leaves its group empty.
func (p *program) extractLooks(tree *syntax.Regexp) error {
	if kind, is := strings.CutPrefix(tree.Name, lookGroup); is {
		look, err := compile(tree.Sub[0], true)
		if err != nil {
			return err
		}
		look.behind, look.negated = strings.HasSuffix(kind, "behind"), strings.HasPrefix(kind, "not_")
		p.looks[tree.Cap], tree.Sub[0] = look, &syntax.Regexp{Op: syntax.OpEmptyMatch}
		return nil
	}
	for _, sub := range tree.Sub {
		if err := p.extractLooks(sub); err != nil {
			return err
		}
	}
	return nil
}

// Replacements for ECMAScript syntax, outside and inside a character class.
var (
	outsideClass = [][2]string{{"(?=", "(?P<" + lookGroup + "ahead>"}, {"(?!", "(?P<" + lookGroup + "not_ahead>"},
		{"(?<=", "(?P<" + lookGroup + "behind>"}, {"(?<!", "(?P<" + lookGroup + "not_behind>"}, {"[^]", `[\s\S]`}, {"[]", `[^\s\S]`}}
	insideClass = [][2]string{{`\b`, `\x08`}}
)

// ecmaEscape matches the escapes that package regexp lacks.
var ecmaEscape = regexp.MustCompile(`^\\(?:u([dD][89abAB][[:xdigit:]]{2})\\u([dD][c-fC-F][[:xdigit:]]{2})|u([[:xdigit:]]{4})|u\{([[:xdigit:]]+)\}|c([A-Za-z])|([pP]\{)(?:Script|sc|General_Category|gc)=)`)

// translate rewrites an ECMAScript pattern in the syntax of package regexp.
func translate(s string) (string, error) {
	var out strings.Builder
	for inClass := false; s != ""; {
		with, n := replacement(s, inClass)
		switch {
		case n > 0:
		case s[0] == '\\' && len(s) > 1:
			if !inClass && strings.Contains("123456789k", s[1:2]) {
				return "", fmt.Errorf("the backreference %s is not supported; compare the parts in a CEL expression", s[:2])
			}
			with, n = s[:2], 2
		default:
			inClass = s[0] == '[' || inClass && s[0] != ']'
			with, n = s[:1], 1
		}
		out.WriteString(with)
		s = s[n:]
	}
	return out.String(), nil
}

// replacement returns the translation of the first n bytes of s. n is 0 if they need none.
func replacement(s string, inClass bool) (with string, n int) {
	list := outsideClass
	if inClass {
		list = insideClass
	}
	for _, r := range list {
		if strings.HasPrefix(s, r[0]) {
			return r[1], len(r[0])
		}
	}
	m := ecmaEscape.FindStringSubmatch(s)
	switch {
	case m == nil:
		return "", 0
	case m[1] != "":
		high, _ := strconv.ParseUint(m[1], 16, 16) // the pattern admits only four hexadecimal digits
		low, _ := strconv.ParseUint(m[2], 16, 16)
		with = fmt.Sprintf(`\x{%x}`, utf16.DecodeRune(rune(high), rune(low)))
	case m[5] != "":
		with = fmt.Sprintf(`\x{%x}`, m[5][0]%32)
	case m[6] != "":
		with = `\` + m[6]
	default:
		with = `\x{` + m[3] + m[4] + `}`
	}
	return with, len(m[0])
}
