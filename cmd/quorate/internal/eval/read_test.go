package eval

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/quorate/quorate/node/api"
)

// mockGates accepts a result that contains the text of the schema or expression.
var mockGates = Gates{
	Compile: func(g api.Gate) (func(_, result, _ json.RawMessage) string, error) {
		want := strings.Trim(string(g.Schema), "{}") + g.Expression
		if want == "broken" {
			return nil, errors.New("syntax error")
		}
		return func(_, result, _ json.RawMessage) string {
			if strings.Contains(string(result), want) {
				return ""
			}
			return "gate failed"
		}, nil
	},
	ReadVerdict: func(b []byte) (passed bool, reason string, ok bool) {
		return string(b) == "true", "", string(b) == "true" || string(b) == "false"
	},
}

// readFiles writes pairs of name and content to a new working directory, and reads the first file.
func readFiles(t *testing.T, o Options, files ...string) (*Set, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	for i := 0; i < len(files); i += 2 {
		if err := errors.Join(os.MkdirAll(filepath.Dir(files[i]), 0o700), os.WriteFile(files[i], []byte(files[i+1]), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	o.Gates = mockGates
	return Read(files[0], o)
}

func mustRead(t *testing.T, o Options, files ...string) *Set {
	t.Helper()
	set, err := readFiles(t, o, files...)
	if err != nil {
		t.Fatalf("%.200q: %v", files, err)
	}
	return set
}

// describe returns each case as its input, its context and its checks.
func describe(set *Set) string {
	var cases []string
	for _, c := range set.Cases {
		s := string(c.Task.Input) + string(c.Task.Context)
		for _, k := range c.checks {
			s += fmt.Sprintf(" %s%s%s", k.Type, k.Values, k.Rubric)
		}
		cases = append(cases, s)
	}
	return strings.Join(cases, "; ")
}

func utf16LE(s string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + s)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

func TestLayoutDoesNotChangeTheSet(t *testing.T) {
	const csv = "question,answer\n\"Größe, \"\"in\"\"\ncm\",007\n5\" nail,x\n"
	const first, second = `{"question":"Größe, \"in\"\ncm","answer":"007"}`, `{"answer":"x", "question":"5\" nail"}`
	want := mustRead(t, Options{}, "a.csv", csv)
	if got := describe(want); got != `{"question":"Größe, \"in\"\ncm"} exact["007"]; {"question":"5\" nail"} exact["x"]` {
		t.Fatal(got)
	}
	with := func(delimiter string) string {
		return strings.NewReplacer("n,a", "n"+delimiter+"a", `",0`, `"`+delimiter+"0", "l,x", "l"+delimiter+"x").Replace(csv)
	}
	for name, content := range map[string]string{
		"semicolons.csv": with(";"), "tabs.tsv": with("\t"), "tabs.txt": with("\t"), "bars.csv": with("|"), "spaces.csv": with(" , "),
		"sep.csv": "sep=;\n" + with(";"), "sep-other.csv": "sep=^\n" + with("^"), "title.csv": "Cases of March,,\n\n" + csv,
		"empty.csv":   strings.NewReplacer("answer\n", "answer,,\n", "007\n", "007,,\n,,,\n").Replace(csv) + "\n,,,\n\x1a",
		"index.csv":   strings.NewReplacer("question", ",question", `"Größe`, `0,"Größe`, `5"`, `1,5"`).Replace(csv),
		"formula.csv": strings.Replace(csv, "007", `="007"`, 1), "joined.csv": strings.Replace(csv, "007\n", "007\nquestion,answer\n", 1),
		"lines.jsonl": first + "\n\n" + second, "array.json": "[\n" + first + ",\n" + second + "]", "no-extension": first + second,
		"wrapped.json": `{"name":"sizes","examples":[` + first + "," + second + "]}",
		"list.yaml":    "# sizes\n- question: |-\n    Größe, \"in\"\n    cm\n  answer: 007\n- {question: '5\" nail', answer: x}\n",
	} {
		crlf := strings.ReplaceAll(content, "\n", "\r\n")
		for _, saved := range []string{content, "\ufeff" + crlf, utf16LE(crlf)} {
			if got := mustRead(t, Options{}, name, saved); got.Digest() != want.Digest() {
				t.Errorf("%s %q: %s", name, saved, describe(got))
			}
		}
	}
	for _, o := range []Options{{IgnoreCase: true}, {Scorer: "contains"}, {ResultField: "a"}, {First: 1}, {InputFields: []string{"question"}}, {Schema: []byte("{}")}} {
		if mustRead(t, o, "a.csv", csv).Digest() == want.Digest() {
			t.Errorf("%+v does not change the digest", o)
		}
	}
}

func TestWindows1252(t *testing.T) {
	for _, name := range []string{"a.csv", "a.tsv"} {
		want := mustRead(t, Options{}, name, "q\tanswer\n„Spaß“, «\u00a0été…\u00a0», ação, cœur\t5 €\n")
		got := mustRead(t, Options{}, name, "q\tanswer\r\n\x84Spa\xdf\x93, \xab\xa0\xe9t\xe9\x85\xa0\xbb, a\xe7\xe3o, c\x9cur\t5 \x80\r\n")
		if got.Digest() != want.Digest() || len(want.Warnings) != 0 || len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], "save it as CSV UTF-8") {
			t.Errorf("%s, with the warnings %q and %q", describe(got), got.Warnings, want.Warnings)
		}
	}
}

func TestFields(t *testing.T) {
	const nested = `{"q":{"text":"hi","lang":"en"},"a":{"list":["x","y"]},"id":7}`
	for _, c := range []struct {
		Options
		file, want string
	}{
		{Options{}, `{"action":"a","target":"b","input":[1],"expect":[1,2]}`, `[1] exact[[1,2]]`},
		{Options{}, `{"input":1,"expect":null}`, `1 exact[null]`},
		{Options{}, `{"input":1,"expect":3,"tolerance":0.5}`, `1 numeric[3]`},
		{Options{}, `{"question":"q","answer":"2*617=1234\n#### 1,234"}`, `{"question":"q"} numeric["2*617=1234\n#### 1,234"]`},
		{Options{}, `{"input":[{"role":"user","content":"q"}],"ideal":["a","b"]}`, `[{"role":"user","content":"q"}] prefix["a" "b"]`},
		{Options{}, "ID,Input,Expected Output\n1,\"{\"\"n\"\":1}\",2", `{"n":1} exact["2"]`},
		{Options{}, "action,target,input,expect,scorer\na,b,1,x.,regex", `"1" regex["x."]`},
		{Options{ExpectField: "answer"}, `{"problem":"p","solution":"secret","answer":1}`, `{"problem":"p"} exact[1]`},
		{Options{ExpectField: "a.list[-1]"}, nested, `{"q":{"text":"hi","lang":"en"}} exact["y"]`},
		{Options{ExpectField: "a.list[]", InputFields: []string{"q.text"}}, nested, `"hi" exact["x" "y"]`},
		{Options{ExpectField: "a.list.0", InputFields: []string{"q.text", "n=id"}}, nested, `{"n":7,"text":"hi"} exact["x"]`},
		{Options{Judge: "j:j", Rubric: "polite"}, "question\nhello", `{"question":"hello"} judge[]polite`},
		{Options{Judge: "j:j"}, "question,answer\nq,a", `{"question":"q"} judge["a"]`},
		{Options{Expression: "e"}, "question,answer\nq,a", `{"question":"q"} cel["e"]`},
		{Options{}, "Q,__EXPECTED\n1,regex:a", `{"Q":"1"} regex["a"]`},
		{Options{}, `{"input":"q","ideal":"[80]"}`, `"q" prefix["[80]"]`},
		{Options{}, "input,ideal\nq,[80]", `"q" prefix["[80]"]`},
		{Options{ExpectField: "ideal[]"}, "input,ideal\nq,[80]", `"q" exact[80]`},
		{Options{}, "id,question,A,B,why,answer\n1,q,x,y,z,A", `{"A":"x","B":"y","question":"q"} exact["A"]`},
		{Options{First: 1}, `{"input":1,"expect":1} {broken`, `1 exact[1]`},
	} {
		if got := describe(mustRead(t, c.Options, "cases", c.file)); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.file, got, c.want)
		}
	}
}

func TestBadFilesAreRefusedWithTheCause(t *testing.T) {
	bomb := "a0: &a0 [x, x, x, x, x, x, x, x, x]\n"
	for i := range 12 {
		bomb += fmt.Sprintf("a%d: &a%d [%s]\n", i+1, i+1, strings.Repeat(fmt.Sprintf("*a%d, ", i), 9))
	}
	for _, c := range []struct {
		Options
		file, want string
	}{
		{Options{}, "", "has no tasks"},
		{Options{}, `{"action":"a","target":"b"}`, "cases, line 1: task 1: expect is missing"},
		{Options{}, `{"action":"a","expect":1,"inptu":1}`, "unknown field inptu"},
		{Options{}, `{"action":"a","expect":1,"idempotency_key":"k"}`, "remove idempotency_key"},
		{Options{}, `{"input":1,"expect":1,"scorer":"fuzzy"}`, `unknown scorer "fuzzy"`},
		{Options{}, "q,answer,label\n1,2,3", "could be in answer or label"},
		{Options{}, "q,answer\n1,2\n3,\n", "line 3: task 2: the expected value in answer is empty"},
		{Options{}, "q,answer\n\"a\nb\",2\n1,2,3\n", `line 4: column 3 has the value "3"`},
		{Options{}, "q,answer\n\"1,2\n3,4\n", "line 2: a quoted cell is not closed"},
		{Options{}, "q,answer\n\"a\" b,2\n", "line 2: text follows a closing quote"},
		{Options{}, "q,answer,q\n1,2,3", `the column "q" twice`},
		{Options{}, "{\"input\":\"Gr\xf6\xdfe\",\"expect\":1}", "save the file as UTF-8"},
		{Options{}, "q,answer\n\xcf\xf0\xe8\xe2\xe5\xf2,1", "other than Windows-1252: line 2"}, // Windows-1251
		{Options{}, "q,answer\n\x93\xfa\x96\x7b\x81\x42,1", "other than Windows-1252"},         // Shift JIS
		{Options{}, "q,answer\n\xc4\xe3\xba\xc3,1", "other than Windows-1252"},                 // GBK
		{Options{}, "q,answer\nz\xb3oty,1", "other than Windows-1252"},                         // Windows-1250
		{Options{}, "q,answer\ncaf\x8e,1", "other than Windows-1252"},                          // Mac Roman
		{Options{}, "q,answer\ncafé,1\ncaf\xe9,2", "mixes UTF-8"},
		{Options{}, "q,answer\n" + strings.Repeat("q,", maxColumns+1), "more than 16384 columns"},
		{Options{}, "q,answer\n" + strings.Repeat("1,1\n", MaxCases+1), "more than 10000 cases"},
		{Options{}, "PK\x03\x04", "spreadsheet"},
		{Options{}, "version https://git-lfs.github.com/spec/v1\n", "git lfs pull"},
		{Options{}, bomb, "aliases"},
		{Options{ExpectField: "total"}, "q,answer\n1,2", "--expect-field total does not exist here; the fields are answer, q"},
		{Options{Scorer: "numeric"}, "q,answer\n1,many", "has no number"},
		{Options{Scorer: "numeric"}, "q,answer\n1,3 or 4", "several numbers"},
		{Options{Scorer: "numeric"}, "q;answer\n1;1,234", "thousands separator"},
		{Options{Scorer: "numeric"}, "q,answer\n1,(3)", "may be negative"},
		{Options{}, "city,answer\n1,2", "choose among answer, city with --input-field"},
		{Options{}, "defaultTest: {assert: [{type: is-json}]}\ntests: [{vars: {assert: [{type: equals}]}}]", "assert is inside vars"},
		{Options{SkipUnsupported: true}, "- assert: [{type: cost}]", "no test that can be scored"},
		{Options{SkipUnsupported: true}, "- assert: [{type: equals}]", "value is missing"},
		{Options{}, "- q: " + strings.Repeat("x", 2<<20), "at most 2097152"},
		{Options{Scorer: "contains"}, `{"input":1,"expect":""}`, "every result would match"},
		{Options{Scorer: "judge"}, "q,answer\n1,2", "needs --judge"},
		{Options{Scorer: "exact", Tolerance: "1"}, "q,answer\n1,2", "--tolerance has no effect"},
		{Options{Tolerance: "-1"}, "q,answer\n1,2", "neither an amount"},
		{Options{Expression: "broken"}, "q,answer\n1,2", "syntax error"},
	} {
		if _, err := readFiles(t, c.Options, "cases", c.file); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60q: %v, want %s", c.file, err, c.want)
		}
	}
}

func TestPromptfooConfiguration(t *testing.T) {
	set := mustRead(t, Options{Judge: "j:j"}, "suite/config.yaml", `
prompts: [file://prompts.txt]
providers: [some-model]
assertionTemplates: {short: {type: not-regex, value: '.{80}'}}
defaultTest:
  vars: {tone: kind}
  assert: [{$ref: '#/assertionTemplates/short'}]
tests:
  - vars: {city: [Oslo, Bern]}
    assert: [{type: icontains, value: '{{ city }}'}]
  - file://more/*.csv
  - file://list.yaml
`, "suite/prompts.txt", "A {{tone}} note on {{city}}{{absent}}\r\n", "suite/city.txt", "Rome\n",
		"suite/more/a.csv", "city,__expected1,__expected2,__metadata:kind\nLima,\"contains-any: a, b\",note: x,easy\n",
		"suite/list.yaml", "- vars: {city: file://city.txt, tone: dry}\n  options: {disableDefaultAsserts: true}\n  assert: [{type: llm-rubric, value: 'is {{tone}}'}]")
	want := `{"city":"Oslo","tone":"kind"}{"prompt":"A kind note on Oslo"} regex[".{80}"] contains["Oslo"]; ` +
		`{"city":"Bern","tone":"kind"}{"prompt":"A kind note on Bern"} regex[".{80}"] contains["Bern"]; ` +
		`{"city":"Lima","tone":"kind"}{"prompt":"A kind note on Lima"} regex[".{80}"] contains["a" "b"] exact["note: x"]; ` +
		`{"city":"Rome","tone":"dry"}{"prompt":"A dry note on Rome"} judge[]is dry`
	if got := describe(set); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	const two = `{"prompts":["a","{% if x %}"],"tests":[{"assert":[{"type":"is-json"}]}]}`
	if got := describe(mustRead(t, Options{IgnorePrompts: true}, "config.json", two)); got != "{} is-json[true]" {
		t.Error(got)
	}
}

func TestUnsupportedPromptfooIsRefusedByName(t *testing.T) {
	const ok = "assert: [{type: equals, value: a}]"
	lists := ""
	for i := range 14 {
		lists += fmt.Sprintf("v%d: [a, b], ", i)
	}
	for file, want := range map[string]string{
		"tests: [{" + ok + "}, {assert: [{type: javascript}, {type: not-similar}]}]": "c.yaml, test 2: the promptfoo assertion javascript, not-similar is not",
		"defaultTest: {assert: [{type: cost}]}\ntests: [{" + ok + "}]":               "assertion cost is not",
		"- assert: [{type: llm-rubric, value: a}]":                                   "llm-rubric: it needs a judge",
		"- assert: [{type: equals, value: a, transform: x}]":                         "option transform is not",
		"- assert: [{type: equals, value: 'file://check.py'}]":                       "check.py is not supported",
		"- assert: [{type: contains, value: '{{missing}}'}]":                         "missing is not defined",
		"- assert: [{type: contains}]":                                               "value is missing",
		"- {options: {transform: x}, " + ok + "}":                                    "option transform is not",
		"- {providerOutput: x, " + ok + "}":                                          "providerOutput is not",
		"- vars: {a: b}":                                                             "has no assertion",
		"scenarios: [{}]":                                                            "setting scenarios is not",
		"prompts: ['{% if a %}']\ntests: [{" + ok + "}]":                             "--ignore-prompts",
		"tests: file://tests.js":                                                     "tests.js is not supported",
		"tests: file://absent.csv":                                                   "absent.csv",
		"tests: file://c.yaml":                                                       "include each other",
		"tests: file://similar.csv":                                                  "similar.csv, line 2: the promptfoo assertion similar is not",
		"tests: file://config.csv":                                                   "column __config:x is not",
		"- {vars: {" + lists + "}, " + ok + "}":                                      "more than 10000 cases",
	} {
		_, err := readFiles(t, Options{}, "c.yaml", file, "similar.csv", "a,__expected\n1,similar(0.8):x", "config.csv", "__expected,__config:x\n1,2")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: %v, want %s", file, err, want)
		}
	}
}

func TestUnsupportedPromptfooIsSkippedAndCounted(t *testing.T) {
	set := mustRead(t, Options{SkipUnsupported: true, Judge: "j:j"}, "c.yaml", `
- assert: [{type: cost}, {type: equals, value: a}, {type: contains, value: b, transform: x}]
- assert: [{type: cost}]
- {threshold: 0.5, assert: [{type: javascript}, {type: equals, value: c}]}
- {options: {transform: x}, assert: [{type: equals, value: d}]}`)
	const want = `{} exact["a"][skipped as unsupported: {"contains":1,"cost":2,"javascript":1,"tests":3} --judge has no effect on these cases]`
	if got := fmt.Sprint(describe(set), set.Warnings); got != want {
		t.Error(got)
	}
}

func TestLargeYAML(t *testing.T) {
	if testing.Short() {
		t.Skip("reads a large file")
	}
	const test = "  - vars:\n      question: What is the capital of Norway?\n    assert:\n      - type: equals\n        value: Oslo\n"
	if set := mustRead(t, Options{}, "c.yaml", "tests:\n"+strings.Repeat(test, MaxCases)); len(set.Cases) != MaxCases {
		t.Error(len(set.Cases))
	}
}

func TestExpectedListHasAHint(t *testing.T) {
	if set := mustRead(t, Options{}, "cases", `{"input":"q","target":["a","b"]}`); !strings.Contains(fmt.Sprint(set.Warnings), "'target[]'") {
		t.Error(set.Warnings)
	}
}

func TestExpansionIsBounded(t *testing.T) {
	big := object{"a": encode(strings.Repeat("x", 1<<20))}
	if _, err := render(strings.Repeat("{{a}}", 1000), big, false); err == nil || !strings.Contains(err.Error(), "expands to more") {
		t.Error(err)
	}
	n := includes{bytes: maxSetBytes}
	if err := n.charge(0, []check{{}}); err == nil {
		t.Error("the size of a set has no limit")
	}
	n = includes{files: maxIncludes}
	if _, err := n.resolve(".", "doc_*.txt"); err == nil {
		t.Error("a pattern without a match is accepted")
	}
	if _, err := n.resolve("../../../..", "LICENSE"); err == nil || !strings.Contains(err.Error(), "more than 100000 files") {
		t.Error(err)
	}
}

// FuzzRead checks that no file causes a panic, and that an accepted file has cases that can be scored.
func FuzzRead(f *testing.F) {
	for _, s := range []string{"q;answer\n\"a\"\"\";1,5\n", "sep=|\na|__expected\n1|not-contains-all:a,b", `{"input":[],"ideal":["a"]}`, `{"q":1,"answer":"#### -1,234"}`,
		"prompts: ['{{a.b[0]|trim}}']\ntests:\n- vars: {a: [x, y]}\n  threshold: 0.5\n  assert: [{type: contains-json, weight: 2}]", `{"data":[{"a":1,"label":2}]}`} {
		f.Add(s, "1,234.5e3 {\"a\":1}", uint8(0))
	}
	f.Fuzz(func(t *testing.T, file, result string, scorer uint8) {
		if strings.Contains(file, "tests") && strings.Contains(file, "/") || strings.Contains(file, "file:") {
			return // stay away from the machine's files
		}
		o := Options{Stdin: strings.NewReader(file), Gates: mockGates, First: 50, Scorer: append([]string{""}, scorers...)[int(scorer)%len(scorers)]}
		set, err := Read("-", o)
		if err != nil {
			return
		}
		set.Digest()
		for i := range set.Cases {
			if _, _, err := set.score(&set.Cases[i], encode(result), nil); err != nil || len(set.Cases[i].checks) == 0 {
				t.Errorf("case %d has %d checks: %v", i, len(set.Cases[i].checks), err)
			}
		}
	})
}
