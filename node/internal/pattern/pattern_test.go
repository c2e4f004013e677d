package pattern

import (
	"strings"
	"testing"
)

// reference is the definition of Match, by dynamic programming.
func reference(pattern, name string) bool {
	matched := make([]bool, len(name)+1) // whether the pattern so far matches name[:i]
	matched[0] = true
	for _, c := range []byte(pattern) {
		next := make([]bool, len(matched))
		for i := range next {
			if c == '*' {
				next[i] = matched[i] || i > 0 && next[i-1]
			} else {
				next[i] = i > 0 && matched[i-1] && name[i-1] == c
			}
		}
		matched = next
	}
	return matched[len(name)]
}

func compare(t *testing.T, pattern, name string) {
	want := reference(pattern, name)
	if Match(pattern, name) != want {
		t.Fatalf("Match(%q, %q) is not %t", pattern, name, want)
	}
	if pattern == "" || strings.Contains(pattern, ":") {
		return
	}
	if Grants(pattern+":t", name, "t") != want || Grants(pattern+":t", name, "u") {
		t.Fatalf("Grants(%q, %q) is not %t for its target only", pattern, name, want)
	}
	for i := range len(name) {
		want = want || name[i] == '@' && reference(pattern, name[:i])
	}
	normal := normalAction(pattern) == pattern && normalAction(name) == name // otherwise Covers may match more
	if got := Covers(pattern+":t", name, "t"); got != want && (want || normal) || Covers(pattern+":t", name, "u") {
		t.Fatalf("Covers(%q, %q) is not %t for its target only", pattern, name, want)
	}
}

func TestAllShortPatterns(t *testing.T) {
	words := []string{""}
	for i := 0; len(words[i]) < 5; i++ {
		words = append(words, words[i]+"a", words[i]+"@", words[i]+"*")
	}
	for _, pattern := range words {
		for _, name := range words {
			compare(t, pattern, name)
		}
	}
}

func FuzzMatch(f *testing.F) {
	f.Add("prod-*-eu*", "prod-web-eu1")
	f.Add("ab*ba", "aba")
	f.Add("*ploy", "deploy@small")
	f.Add("[a]?\\*", "a\xff")
	f.Fuzz(func(t *testing.T, pattern, name string) {
		if len(pattern)+len(name) <= 512 { // the reference is slow
			compare(t, pattern, name)
		}
	})
}

// A backtracking or quadratic matcher would exceed the test timeout on these inputs.
func TestHostilePatterns(t *testing.T) {
	const n = 1 << 20
	name := strings.Repeat("a@", 2*n)
	for _, pattern := range []string{strings.Repeat("*a", n) + "b", strings.Repeat("*", n) + "b*", "*" + strings.Repeat("a@", n) + "b*"} {
		if Covers(pattern+":*", name, "t") {
			t.Errorf("%.20q matches a name without b", pattern)
		}
	}
}

func TestCheckCapability(t *testing.T) {
	for pattern, valid := range map[string]bool{"*:*": true, "de*y:*-eu-*": true, "get:https://*": true,
		"": false, "*": false, "deploy:": false, ":web": false, "deploy: web": false, "deploy :web": false, "a\x04:b": false} {
		if err := CheckCapability(pattern); (err == nil) != valid {
			t.Errorf("%q: %v", pattern, err)
		}
	}
}

func TestRestrictionsIgnoreCaseAndSpaceButGrantsDoNot(t *testing.T) {
	for _, x := range [][3]string{
		{"deploy:prod", "Deploy", "prod"}, {"deploy:prod", "deploy", "PROD"}, {"Deploy:Prod-*", "deploy", "prod-eu"},
		{"deploy:prod", " deploy\u00a0", "prod "}, {"deploy:*", "DEPLOY @small", "web"}, {"deploy@small:*", "Deploy@Small@x", "web"},
		{"ship:*", "\u017fhip", "web"}, {"löschen:*", "LÖSCHEN", "web"},
	} {
		if !Covers(x[0], x[1], x[2]) || Grants(x[0], x[1], x[2]) {
			t.Errorf("%q: Covers = %v, Grants = %v; want true and false", x, Covers(x[0], x[1], x[2]), Grants(x[0], x[1], x[2]))
		}
	}
	for _, x := range [][3]string{{"deploy:prod", "Deployer", "prod"}, {"deploy:prod", "de ploy", "prod"}, {"deploy@small:*", "Deploy", "web"}, {":*", "@small", "web"}} {
		if Covers(x[0], x[1], x[2]) {
			t.Errorf("%q is covered", x)
		}
	}
	if n := testing.AllocsPerRun(10, func() { Covers("deploy:prod-*", "build@small", "prod-eu") }); n > 0 {
		t.Errorf("Covers allocates %v times for lowercase names", n)
	}
}
