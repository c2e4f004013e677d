package agenttest

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The failure reason describes the defect in the agent's answer.
func TestAnswers(t *testing.T) {
	t.Parallel()
	const cases = `{"cases":[{"age":30,"km":0,"want":-1},{"age":3,"km":200,"want":0},{"age":10,"km":20,"want":3},{"age":30,"km":5,"want":2},{"age":30,"km":101,"want":26}]}`
	const docs = `{"functions":[{"name":"Rooms","parameters":["beds"],"text":"lists free rooms by beds"},
		{"name":"Reserve","parameters":["room","guest","nights"],"text":"keeps a room for a guest"},{"name":"Cancel","parameters":["key","refund"],"text":"gives a room back"}]}`
	source := func(language, text string) string {
		b, err := json.Marshal(map[string]string{"language": language, "source": text})
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	const longest = "package words\n\nfunc Longest(words []string) string {\n\tbest := \"\"\n\tfor _, w := range words {\n\t\tif len(w) > len(best) {\n\t\t\tbest = w\n\t\t}\n\t}\n\treturn best\n}\n"
	for _, x := range []struct {
		name         string
		role         func() role
		answer, want string // substring of the reason; empty if the answer passes
	}{
		{"cases", tester, cases, ""},
		{"a wrong expectation", tester, strings.Replace(cases, `"want":3`, `"want":6`, 1), "fare(10, 20) is 3, but case 3 expects 6"},
		{"too few branches", tester, `{"cases":[{"age":30,"km":5,"want":2}]}`, "1 cases cover 5 of 10 branches (50%)"},
		{"no case", tester, `{"cases":[]}`, "0 of 10 branches"},
		{"a case without an input", tester, `{"cases":[{"km":5,"want":2}]}`, "case 1 lacks age"},
		{"other JSON", tester, `"done"`, "not a JSON object with cases"},
		{"documents", documenter, docs, ""},
		{"an unexported function", documenter, strings.Replace(docs, `"Rooms"`, `"take"`, 1), `it documents "take", which is not exported; it omits Rooms`},
		{"an invented parameter", documenter, strings.Replace(docs, `"refund"`, `"refund","reason"`, 1), `Cancel has no parameter "reason"`},
		{"a parameter left out", documenter, strings.Replace(docs, `"guest",`, ``, 1), "Reserve lacks the parameter guest"},
		{"no words", documenter, strings.Replace(docs, "gives a room back", "", 1), "Cancel has no description"},
		{"Go", builder, source("go", longest), ""},
		{"Go that imports", builder, source("Go", strings.Replace(longest, "\n\n", "\n\nimport \"strings\"\n\nvar _ = strings.ToUpper\n\n", 1)), ""},
		{"Go without a brace", builder, source("go", strings.TrimSuffix(longest, "}\n")), "answer.go:10:14: expected '}'"},
		{"Go of wrong types", builder, source("go", strings.Replace(longest, "return best", "return len(best)", 1)), "cannot use len(best)"},
		{"another function in Go", builder, source("go", strings.Replace(longest, "Longest", "Shortest", 1)), "the source has no func Longest"},
		{"JavaScript", builder, source("javascript", `export const longest = (words) => words.reduce((a, b) => b.length > a.length ? b : a, "");`), ""},
		{"JavaScript cut off", builder, source("javascript", "function longest(words) { return words.reduce("), "source is invalid"},
		{"a shell", builder, source("sh", "longest() {\n\tbest=\n\tfor w; do [ ${#w} -gt ${#best} ] && best=$w; done\n\techo \"$best\"\n}\n"), ""},
		{"a shell without done", builder, source("sh", "longest() { for w; do echo; }"), "source is invalid"},
		{"an unsupported language", builder, source("cobol", "x"), `unsupported language "cobol"`},
		{"nested too deeply", builder, source("javascript", strings.Repeat("(", maxSourceBytes)), "source is invalid"},
		{"too long", builder, source("go", strings.Repeat("/", maxSourceBytes+1)), "the limit is 16384"},
		{"bugs", reviewer, `{"lines":["3",4,"8"]}`, ""},
		{"all lines", reviewer, `{"lines":[1,2,3,4,5,6,7,8]}`, "it reported false positives: 1, 2, 5, 7"},
		{"violations", compliance, `{"lines":["a1","a3","a4","a6"]}`, "it found 4 of 5, but must find 5; it missed a7"},
	} {
		t.Run(x.name, func(t *testing.T) {
			err := x.role().checkResult(json.RawMessage(x.answer))
			if x.want == "" && err != nil || x.want != "" && (err == nil || !strings.Contains(err.Error(), x.want)) {
				t.Errorf("%v, want %q", err, x.want)
			}
		})
	}
}

// The source shown to a tester matches the function that its cases run against.
func TestFareMatchesItsSource(t *testing.T) {
	t.Parallel()
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, "tester.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(f.Decls, func(d ast.Decl) bool { fn, ok := d.(*ast.FuncDecl); return ok && fn.Name.Name == "fare" })
	fn := f.Decls[i].(*ast.FuncDecl)
	fn.Doc = nil
	var text strings.Builder
	if err := printer.Fprint(&text, files, fn); err != nil {
		t.Fatal(err)
	}
	conditions := regexp.MustCompile(`took\((\d), (.*)\) \{`)
	is := strings.Replace(conditions.ReplaceAllString(text.String(), "$2 {"), ", took func(condition int, holds bool) bool", "", 1)
	if is != fareText || 2*len(conditions.FindAllString(text.String(), -1)) != fareBranches {
		t.Errorf("the suite runs\n%s\nand shows\n%s", is, fareText)
	}
}

// Each log has different gaps. The agent must report exactly those gaps.
func TestAuditLogs(t *testing.T) {
	t.Parallel()
	for range 200 {
		items, gaps := auditLog()
		if len(gaps) != badHistories+lostRecords {
			t.Fatalf("%q in %q", gaps, items)
		}
		for _, gap := range gaps {
			if slices.ContainsFunc(items, func(item string) bool { return strings.HasPrefix(item, gap+" ") }) {
				t.Fatalf("record %s should be missing from the log: %q", gap, items)
			}
		}
		checkResult := func(lines []string) string {
			b, err := json.Marshal(map[string]any{"lines": lines})
			if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprint(finding{want: gaps, need: len(gaps)}.checkResult(b))
		}
		all, less, more := checkResult(gaps), checkResult(gaps[1:]), checkResult(append(gaps, "t99"))
		if all != "<nil>" || !strings.Contains(less, "it missed "+gaps[0]) || !strings.Contains(more, "false positives: t99") {
			t.Fatalf("%s; %s; %s", all, less, more)
		}
	}
}
