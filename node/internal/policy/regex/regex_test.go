package regex

import (
	"regexp"
	"strings"
	"testing"
)

const ample = 1 << 24

func TestECMAScript(t *testing.T) {
	for _, c := range []struct{ pattern, yes, no string }{
		{`^(?!test-)[a-z-]+$`, "prod-a", "test-a"},
		{`^(?=.*\d)(?=.*[A-Z]).{6,}$`, "abcdE1", "abcde1"},
		{`^(?:(?!\.\.).)*$`, "a.b.c", "a..b"},
		{`(?i)^(?!DRAFT)`, "done", "draft"},
		{`(?<=\$)\d+`, "pay $12", "pay 12"},
		{`(?<!un)safe`, "a safe", "unsafe"},
		{`a(?=b(?!c))`, "abd", "abc"},
		{`^a\u0020b$`, "a b", "ab"},
		{`^[\u00e0-\u00ff]+$`, "éà", "e"},
		{`^\ud83d\ude00\u{1F600}$`, "😀😀", "😀"},
		{`^\cJ[\b][^]$`, "\n\b\n", "\nb\n"},
		{`^\p{Script=Greek}\u0021$`, "α!", "a!"},
		{`^[(?!]\\u0041\u0041$`, `!\u0041A`, "!AA"},
	} {
		re, err := Compile(c.pattern)
		if err != nil {
			t.Errorf("%s: %v", c.pattern, err)
			continue
		}
		yes, _ := re.Match(c.yes, ample)
		if no, _ := re.Match(c.no, ample); !yes || no {
			t.Errorf("%s: %q %v, %q %v", c.pattern, c.yes, yes, c.no, no)
		}
	}
	for pattern, want := range map[string]string{`(a)\1`: "backreference", `(?!a`: "`(?!a`", strings.Repeat("a{1000}", 51): "limit"} {
		if _, err := Compile(pattern); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20s: %v, want %s", pattern, err, want)
		}
	}
}

func TestBudget(t *testing.T) {
	long := strings.Repeat("a", 100_000) + "!"
	for pattern, fits := range map[string]bool{`^(a+)+$`: true, `^(?!.*b)(a|aa)*$`: true, `(?=.*b)`: false, `^(?!(?:(?!.*b).)*c)`: false} {
		re, err := Compile(pattern)
		if err != nil {
			t.Fatal(err)
		}
		if matched, steps := re.Match(long, 2_000_000); matched || (steps <= 2_000_000) != fits || steps > 2_001_000 {
			t.Errorf("%s: matched %v in %d steps", pattern, matched, steps)
		}
	}
}

// A pattern that package regexp accepts means the same here.
func FuzzMatch(f *testing.F) {
	for _, p := range []string{`^a*b$`, `(?i)\bfoo|ba[rz]\b`, `(?m)^é.+$`, `ab(c|)*d`, `(?s)a.{2,3}?b`, `(?!a)`, ``, `\x{fffd}`} {
		f.Add(p, "aab")
		f.Add(p, "x\néFOO abccd Baz\xff")
	}
	f.Fuzz(func(t *testing.T, pattern, s string) {
		re, err := Compile(pattern)
		if err != nil {
			return
		}
		got, steps := re.Match(s, ample)
		if std, err := regexp.Compile(pattern); err == nil && steps <= ample && got != std.MatchString(s) {
			t.Errorf("%q on %q: %v", pattern, s, got)
		}
	})
}
