package cmdpattern

import (
	"fmt"
	"path"
	"strings"
	"testing"
)

func commandOf(line string) *Command {
	words := append(strings.Fields(line), "")
	return &Command{Program: path.Base(words[0]), Path: words[0], Args: words[min(1, len(words)-1) : len(words)-1],
		Statements: func() [][]string { return Statements(line) }}
}

func TestMatches(t *testing.T) {
	for _, c := range []struct{ pattern, yes, no string }{
		{"a|b go", "/bin/B GO now", "a now go"},
		{"a go", "a --region eu go", "a --region=eu x go"},
		{"a ... go*|!gone", "a x y going", "a x gone"},
		{"a -f|--force", "a -uf", "a --force=false --file -- -f"},
		{"a --env=prod*", "a --env production", "a --env=dev prod"},
		{"a go !-n", "a go", "a go -n"},
		{"a !*", "a -v", "a b"},
		{"a ENV=prod", "a x ENV=prod", "a ENV=prod ENV=dev"},
		{"ops/*.sh", "./ops/x.sh", "devops/x.sh"},
		{"./ship.sh", "tools/ship.sh", "ship"},
	} {
		p := Pattern{Match: c.pattern, Verb: "v"}
		if err := p.Validate(); err != nil || !p.Matches(commandOf(c.yes)) || p.Matches(commandOf(c.no)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestValidate(t *testing.T) {
	for match, want := range map[string]string{
		" ": "required", "-f": "program", "... x": "program", "!a": "program", "a | b": "empty alternative", "a (b|c)": "regular expression", "a b|-c": "mixes",
		"a b|...": "alone", "a 'b c'": "shell line", strings.Repeat("a ", MaxTerms+1): "limits", strings.Repeat("a", MaxBytes+1): "limits", "a .*": "regular expression",
	} {
		if err := (Pattern{Match: match, Verb: "v"}).Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: %v, want %q", match, err, want)
		}
	}
}

func TestStatements(t *testing.T) {
	got := fmt.Sprint(Statements("-- it's\nSELECT 'a;b'; /* x */ DROP TABLE \"t\""))
	if want := "[[select _] [drop table _]]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func FuzzMatches(f *testing.F) {
	f.Add("a|b ... c* !-n --x=y E=1", "drop *", `a c --x y; drop 'x\' /*`)
	f.Fuzz(func(t *testing.T, match, sql, line string) {
		p, c := Pattern{Match: match, SQL: sql, Verb: "v"}, commandOf(line)
		p.Matches(c)
		if p.Validate() == nil && !(Pattern{Match: "*"}).Matches(c) {
			t.Errorf("* does not match %q", line)
		}
	})
}
