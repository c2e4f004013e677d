//go:build !quorate_slim

package expr

import (
	"fmt"
	"strings"
	"testing"
)

var results = ForResult()

func evaluate(t testing.TB, expression, result string) (bool, string) {
	t.Helper()
	p, err := results.Compile(expression)
	if err != nil {
		return false, err.Error()
	}
	v, err := Decode([]byte(result))
	if err != nil {
		return false, err.Error()
	}
	return p.Holds(map[string]any{"result": v, "input": map[string]any{"pattern": "^a+$"}})
}

func TestExpressions(t *testing.T) {
	const result = `{"one":1,"whole":2.0,"score":0.57,"failed":9,"total":10,"l":[10,20.0,30],"s":" Ab,cd ","odd":9007199254740993,
		"huge":123456789012345678901234567890,"next":123456789012345678901234567891,"m":{"a":[1.0]},"e":1e3}`
	for _, e := range []string{
		`result.one * 100.0 >= 80.0`, `result.score * 100 == 57`, `!(result.failed / result.total < 0.05)`, `result.failed / result.total == 0.9`,
		`0.1 + 0.2 == 0.3`, `1 / 3 * 3 == 1`, `7 / 2 == 3.5`, `int(7 / 2) == 3`, `int(-7 / 2) == -3`, `-result.score < 0`, `1u + 1 == 2.0`,
		`result.whole % 2 == 0`, `5.5 % 2 == 1.5`, `-7 % 2 == -1`, `result.e == 1000`,
		`result.l[result.whole] == 30`, `result.l[1.0] == 20`, `result.l[size(result.l) - 1] == 30.0`, `result.l[size(result.l) / 2] == 20`,
		`size(result.l) == 3.0`, `size(result.l) > 2.5`, `result.l.size() / 2 == 1.5`, `size(result.l) * 0.5 < result.whole`,
		`20 in result.l && result.whole in [1, 2.0] && result.m == {"a": [1]} && {2: "x"}[result.whole] == "x"`,
		`result.odd == 9007199254740993 && result.odd != 9007199254740992 && result.odd % 2 == 1 && result.odd - 1 < result.odd`,
		`result.huge != result.next && result.next - result.huge == 1 && result.huge > 1e29 && string(result.huge).endsWith("890")`,
		`9223372036854775807 + 1 > 9223372036854775807`, `double(result.one) / 4 == 0.25`, `double("1.5") * 2 == 3`, `string(result.whole) == "2"`,
		`type(result.one) == double && type(result.one) == int && type(result.score) != int && type(result.s) != double && type(result.huge) == double`,
		`(result.one > 0 ? 1 : 0.5) == 1`, `result.l.map(x, x / 4).filter(x, x > 3) == [5, 7.5]`, `result.l.exists_one(x, x == 20)`,
		`result.s.trim().lowerAscii().split(",") == ["ab", "cd"]`, `result.s.substring(1, 3).upperAscii() == "AB"`, `result.s.charAt(result.whole) == "b"`,
		`result.s.indexOf("c") == 4.0 && result.s.replace(",", "").size() == 6 && ["a", "b"].join("-") == "a-b" && strings.quote("a") == '"a"'`,
		`"%d of %.1f".format([result.one, result.whole]) == "1 of 2.0"`, `result.s.split(",").all(p, size(p) == 3)`,
		`"aa".matches(input.pattern) && !matches("b", input.pattern) && result.s.matches("^ (?!x)")`,
		`timestamp("2026-01-02T00:00:00Z").getFullYear() == 2026.0 && timestamp(result.one) + duration("1s") == timestamp(2)`,
		`"hello".substring(0, size("hello") / 2) == "he" && "hello".charAt(5 / 2) == "l" && "hello".substring(5 - 5 / 2) == "lo"`,
		`"hello".indexOf("l", 7 / 2) == 3 && "a,b,c".split(",", true ? 5 / 2 : 1) == ["a", "b,c"] && result.l[3 / 2 + 1] == 30`,
		`has(result.m.a) && !has(result.none) && (result.none == 1 || true)`,
	} {
		if ok, why := evaluate(t, e, result); !ok {
			t.Errorf("%s: %s", e, why)
		}
	}
	for e, want := range map[string]string{
		`result.one / 0 > 0`: "division by zero", `result.l[0.5] == 10`: "index", `result.s * 2 > 0`: "* cannot be applied to [string number]",
		`!(double("NaN") > 5)`: "not finite", `double("nan" + "") != 1`: "not finite", `double("Inf") > 5`: "not finite",
		`size(result.l) == "3"`: "(number, string)", `1 + 1`: "want bool", `result.s.matches("(")`: "missing closing", `result.s > 1`: "no such overload",
	} {
		if ok, why := evaluate(t, e, result); ok || !strings.Contains(why, want) {
			t.Errorf("%s: %v %s; want %s", e, ok, why, want)
		}
	}
}

func TestCostLimit(t *testing.T) {
	text := fmt.Sprintf("%q", strings.Repeat("The quick brown fox, 42 times. ", 16_000))
	list := "[" + strings.Repeat("0.25,", 20_000) + "1]"
	for _, c := range []struct {
		expression, result string
		fits               bool
	}{
		{`!result.matches("(?i)(password|secret|api[_-]?key)\\s*[:=]\\s*\\S+")`, text, true},
		{`result.matches("^[A-Za-z0-9 ,.]*$") && size(result.lowerAscii().split(" ")) > 1000`, text, true},
		{`result.all(x, x * 100 >= 25)`, list, true},
		{`result.all(x, result.all(y, x <= y || true))`, list, false},
		{`result.all(x, result == result)`, list, false},
		{`size(result.replace("", result)) > 0`, text, false},
		{`result.indexOf(result.substring(0, 9000) + "!") < 0`, text, false},
		{`size(result.split(" ").join(result)) > 0`, text, false},
		{`!result.matches("(?=.*!)")`, text, false},
		{`"a".matches(result) || true`, text, false},
		{`[result]` + strings.Repeat(`.map(x, x + x)`, 12) + ` != []`, text, false},
		{`[result]` + strings.Repeat(`.map(x, x * x)`, 30) + ` != []`, "3.5", false},
		{`[[result]` + strings.Repeat(`.map(x, [x, x])`, 25) + `].all(x, x == x)`, "1", false},
	} {
		if ok, why := evaluate(t, c.expression, c.result); ok != c.fits || !ok && !strings.Contains(why, "cost limit") {
			t.Errorf("%.80s: %v, %s", c.expression, ok, why)
		}
	}
}

func FuzzNumber(f *testing.F) {
	for _, s := range []string{"0", "-0.0", "1e400", "1e-400", "0.1", "9007199254740993", "0.30000000000000004", "1e22", "1e99999"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		v, err := Decode([]byte(s))
		if got := Rat(v); err == nil && got != nil {
			want, _ := Rat(0).SetString(strings.TrimSpace(s))
			if seen := ratOf(adapter{}.NativeToValue(v)); got.Cmp(want) != 0 || seen.Cmp(want) != 0 {
				t.Errorf("%s is read as %v and evaluated as %v", s, got, seen)
			}
		}
	})
}

// BenchmarkCostLimit measures evaluations that run into the limit.
func BenchmarkCostLimit(b *testing.B) {
	list := "[" + strings.Repeat("0.25,", 2000) + "1]"
	for name, c := range map[string][2]string{
		"loop": {`result.all(x, result.all(y, x <= y || true))`, list}, "fractions": {`result.all(x, result.all(y, x / y > 0))`, list},
		"regexp": {`result.matches("(?=.*!)")`, `"` + strings.Repeat("a", 20_000) + `"`},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, why := evaluate(b, c[0], c[1]); !strings.Contains(why, "cost limit") {
					b.Fatal(why)
				}
			}
		})
	}
}
