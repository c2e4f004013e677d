package eval

import (
	"fmt"
	"math"
	"strings"
	"testing"
)

// expectVerdicts scores results, given as JSON and separated by " | ", against the only case of a set.
func expectVerdicts(t *testing.T, set *Set, correct, wrong string) {
	t.Helper()
	for want, results := range map[bool]string{true: correct, false: wrong} {
		for result := range strings.SplitSeq(results, " | ") {
			if ok, why, err := set.score(&set.Cases[0], []byte(result), nil); ok != want || err != nil || !ok && why == "" {
				t.Errorf("%s: the verdict on %s is %t (%s, %v)", describe(set), result, ok, why, err)
			}
		}
	}
}

func TestScorers(t *testing.T) {
	for _, c := range []struct {
		Options
		expect, correct, wrong string
	}{
		{Options{}, `"18"`, `18 | "18" | " 18\r\n"`, `180 | "18 eggs" | [18] | null | `},
		{Options{}, `18`, `18 | 18.0 | "18" | 1.8e1`, `"018" | 19`},
		{Options{}, `"007"`, `"007"`, `7 | "7"`},
		{Options{}, `"1.10"`, `1.10 | "1.10"`, `1.1`},
		{Options{}, `"TRUE"`, `true`, `false | "true"`},
		{Options{}, `9007199254740993`, `9007199254740993`, `9007199254740992`},
		{Options{}, `{"a":1,"b":[2]}`, `{"b":[2.0],"a":1} | "{\"b\":[2],\"a\":1}"`, `{"a":1}`},
		{Options{}, `[1,2]`, `[1, 2]`, `1 | [2,1]`},
		{Options{IgnoreCase: true}, `"Émile"`, `"éMILE" | "e\u0301mile"`, `"Emile"`},
		{Options{ResultField: "a[1].n"}, `5`, `{"a":[0,{"n":5}]}`, `5 | {"a":[]}`},
		{Options{}, `"3*4 = <<3*4=12>>12\n#### 1,234"`, `1234 | "$1,234.00." | "10 + 1224 = 1234" | "#### 1234\nI checked 2 times" | "\\boxed{1{,}234} after 3 steps" | {"n":1234}`,
			`12 | 234 | "1234 or 5" | -1234 | "none" | {"tries":5,"n":1234} | `},
		{Options{Scorer: "numeric"}, `-3`, `"x = -3" | "−3" | "(-$3)" | "-6/2"`, `3 | "5-3" | "COVID-3"`},
		{Options{Scorer: "numeric"}, `"0,5"`, `0.5 | ".5" | "1/2" | "5e-1" | "\\frac{1}{2}"`, `5 | "so...5" | "1/0"`},
		{Options{Tolerance: "0.1"}, `1.1`, `1 | 1.2`, `1.2000001 | 0.99`},
		{Options{Tolerance: "1%"}, `-200`, `-198 | -202`, `-197.9 | 200`},
		{Options{Scorer: "prefix"}, `["18","A"]`, `18 | "18." | "18 eggs" | "A) yes"`, `180 | 18.5 | "18,000" | "Apple" | "so 18"`},
		{Options{Scorer: "contains"}, `"<b>"`, `"a <b> c"`, `"<B>"`},
		{Options{Scorer: "contains"}, `"<é&😀/>"`, `{"t":"\u003c\u00E9\u0026\ud83d\ude00\/\u003e"}`, `{"t":"\\u003cé&😀/>"} | ["\ud83d"]`},
		{Options{Scorer: "regex"}, `"R&D"`, `["R\u0026D"]`, `["RD"]`},
		{Options{Scorer: "prefix"}, `"[\"<"`, `["\u003cb"]`, `["b"]`},
		{Options{Scorer: "numeric"}, `5`, `{"t":"R\u0026D: 5 \u20ac"} | {"t":"so\n5"}`, `{"t":"\u0026"}`},
		{Options{Scorer: "regex", IgnoreCase: true}, `"^ab\\d$"`, `"AB1"`, `"ab"`},
		{Options{Scorer: "cel"}, `"yes"`, `"yes!"`, `"no"`},
		{Options{Schema: []byte(`"a"`)}, `["a"]`, `["a"]`, `"a" | ["b"]`},
	} {
		expectVerdicts(t, mustRead(t, c.Options, "c.jsonl", `{"input":0,"expect":`+c.expect+`}`), c.correct, c.wrong)
	}
}

func TestAssertions(t *testing.T) {
	for _, c := range [][3]string{
		{`assert: [{type: equals, value: 4}]`, `4 | "4"`, `"four"`},
		{`assert: [{type: not-equals, value: a}, {type: starts-with, value: a}]`, `"ab"`, `"a" | "ba"`},
		{`assert: [{type: icontains-all, value: [A, b]}]`, `"B a"`, `"a"`},
		{`assert: [{type: not-contains-any, value: 'a, "b,c"'}]`, `"b"`, `"a" | "b,c"`},
		{`assert: [{type: not-contains-all, value: [a, b]}]`, `"a"`, `"ab"`},
		{`assert: [{type: not-contains, value: <script>}]`, `{"t":"script"}`, `{"t":"\u003cscript\u003e"}`},
		{`assert: [{type: is-json}]`, `["\u0022\u005c\u000a"]`, `"["`},
		{`assert: [{type: is-json}]`, `{} | 1 | "[1]"`, `"so {}" | `},
		{`assert: [{type: contains-json, value: {a: 1}}]`, `"{ {\"b\":1} and {\"a\":1}."`, `"{\"b\":1}" | "{"`},
		{`assert: [{type: contains, value: a}, {type: contains, value: b, weight: 0}]`, `"a"`, `"b"`},
		{`threshold: 0.6, assert: [{type: contains, value: a, weight: 3}, {type: contains, value: b, weight: 2}]`, `"a" | "ab"`, `"b"`},
	} {
		expectVerdicts(t, mustRead(t, Options{}, "c.yaml", "- {"+c[0]+"}"), c[1], c[2])
	}
}

func TestFinalNumber(t *testing.T) {
	for want, texts := range map[string][]string{
		"70000": {`\boxed{70,\!000}`, `\boxed{70\,000}`, "70 000", "70\u00a0000", "70\u2009000 €", "so 70\u202f000.", `\boxed{\$70{,}000}`, `7 \times 10^{4}`, "#### 70 000"},
		"24": {"24 m^2", "24m²", "24 m2", `\boxed{24 \text{ cm}^{2}}`, "24 m/s^2", "24 kg of CO2", `\boxed{24^\circ}`, `\boxed{x_1 = 24}`, `\boxed{24\%}`, "**24**", "It is 24!",
			`\boxed{\textbf{24}}`, "<answer>24</answer>", "4 * 6 = 24", "4*6 -> 24", `\(\approx 24\)`, "USD24", "$24/hour", "step 1\n- 24", "In 2020 24 came", "a 24-hour day", "答案是24。"},
		"3/2":    {"1 1/2", `1\frac{1}{2}`, `\boxed{\dfrac32}`, `\boxed{1,5}`},
		"-1/2":   {`-\frac{1}{2}`, `\boxed{\frac{-1}{2}}`, "–0.5"},
		"2001/2": {"1 000,5", "1 000.5"},
		"none": {`\boxed{2\sqrt{3}}`, `2\sqrt{3}`, `\sqrt2`, "2√3", "sqrt(3)", `\boxed{2^{10}}`, "2^10", "2^{-3}", "10²", "1½", `2\pi`, "2π", `\boxed{2 π}`, `\frac{\pi}{2}`, `\frac{2}{x}`, "5 gives x^2",
			`\boxed{2x}`, `\boxed{3+4i}`, `\boxed{5!}`, `\boxed{(1, 2)}`, `\boxed{x} in 3 steps`, `\boxed{12`, `0.\overline{3}`, "x > 5", "2 + 3", "10-15 days", "10:30", "1.2.3",
			"1/2/2020", "about 0,5", "5 million", "5k", "#### 2^3"},
	} {
		for _, s := range texts {
			got := "none"
			if n, _ := finalNumber(s); n != nil {
				got = n.RatString()
			}
			if got != want {
				t.Errorf("%s is read as %s, want %s", s, got, want)
			}
		}
	}
}

func TestHugeNumbersAreNotConverted(t *testing.T) {
	if n, _ := finalNumber(strings.Repeat("9", maxNumberBytes+1)); n != nil {
		t.Error("the number was converted")
	}
}

func FuzzFinalNumber(f *testing.F) {
	for _, s := range []string{"#### -1,234.5", `\boxed{\frac{1}{3}}`, "1e999/7", "0,5", "a.5", "007/08", "1\u00a0000"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if n, _ := finalNumber(s); n != nil && len(n.RatString()) < maxNumberBytes {
			if again, _ := finalNumber("so " + n.RatString() + "."); again == nil || again.Cmp(n) != 0 {
				t.Errorf("%q is %v, which is read as %v", s, n, again)
			}
		}
	})
}

func near(a, b float64) bool { return math.Abs(a-b) < 6e-5 }

// The intervals match Newcombe's published tables to four digits.
func TestIntervals(t *testing.T) {
	for _, c := range []struct {
		right, of int
		low, high float64
	}{{81, 263, .2553, .3662}, {15, 148, .0624, .1605}, {0, 20, 0, .1611}, {1, 29, .0061, .1718}, {0, 0, 0, 1}} {
		if low, high := wilson(float64(c.right)/float64(c.of), c.of); !near(low, c.low) || !near(high, c.high) {
			t.Errorf("%d of %d: %.4f to %.4f, want %.4f to %.4f", c.right, c.of, low, high, c.low, c.high)
		}
	}
	if low, high := newcombe(48./80, 80, 56./70, 70, 0); !near(low, .0524) || !near(high, .3339) {
		t.Errorf("%.4f to %.4f", low, high)
	}
}

func TestSignTest(t *testing.T) {
	for _, c := range []struct {
		wins, losses int
		p            float64
	}{{0, 0, 1}, {1, 0, 1}, {0, 5, 1. / 16}, {12, 0, 1. / 2048}, {2, 8, 112. / 1024}, {5000, 5000, 1}, {0, 10_000, 0}} {
		if p := signTest(c.wins, c.losses); !near(p, c.p) {
			t.Errorf("%d to %d: p = %g, want %g", c.wins, c.losses, p, c.p)
		}
	}
	list := []Comparison{{P: new(0.04)}, {}, {P: new(0.01)}, {P: new(0.03)}}
	holm(list)
	if got := fmt.Sprintf("%.2f %.2f %.2f", *list[0].P, *list[2].P, *list[3].P); got != "0.06 0.03 0.06" {
		t.Error(got)
	}
}
