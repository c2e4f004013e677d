package configfile

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/yamlfile"
)

func describe(objects []api.ConfigObject, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	var lines []string
	for _, o := range objects {
		line := o.Source + " " + string(o.Object)
		if o.Values != nil {
			line += fmt.Sprintf(" %q", o.Values)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}

func TestParse(t *testing.T) {
	for in, want := range map[string]string{
		"# c\n---\nkind: a\n---\n---\n# c\n--- # c\nkind: b\nn: 1\n...\n": `f:3 {"kind":"a"}; f:8 {"kind":"b","n":1}`,
		"%YAML 1.2\n--- {kind: a}\n":                                      `f:2 {"kind":"a"}`,
		"kind: a\r\ntext: |\r\n  x\r\n  ---\r\n--- \r\nkind: b":           `f:1 {"kind":"a","text":"x\n---\n"}; f:6 {"kind":"b"}`,
		"- &a {kind: a, n: 1}\n\n- <<: *a\n  m: 2\n":                      `f:1 {"kind":"a","n":1}; f:3 {"kind":"a","m":2,"n":1}`,
		"[\n\t{\"kind\":\"a\"},\n\t{\"kind\":\"b\"}\n]":                   `f:2 {"kind":"a"}; f:3 {"kind":"b"}`,
		"# nothing\n": "",
	} {
		if got := describe(Parse("f", []byte(in))); got != want {
			t.Errorf("%q:\ngot  %s\nwant %s", in, got, want)
		}
	}
}

func TestParseErrorsNameTheLine(t *testing.T) {
	for in, want := range map[string]string{
		"kind: b\nkind: c\n":  "[4:1]",
		"kind: b\nn: 010\n":   "line 4: 010 could be read as octal",
		"kind: b\nn: .inf\n":  "line 4: .inf is not a finite number",
		"kind: b\nn: *none\n": "[4:",
		"text\n":              "f:3: this is not an object",
		"- kind: b\n- 7\n":    "f:4: this is not an object",
		"n: " + strings.Repeat("x", yamlfile.MaxBytes):           "the document at line 2",
		"[" + strings.Repeat("{},", api.MaxApplyObjects) + "{}]": "more than 16384 objects",
	} {
		if got := describe(Parse("f", []byte("kind: a\n---\n"+in))); !strings.HasPrefix(got, "error: f") || !strings.Contains(got, want) {
			t.Errorf("%.40q: got %.200s, want %s", in, got, want)
		}
	}
	if got := describe(Parse("f.json", []byte("[{},\n]"))); !strings.Contains(got, "f.json: line 2") {
		t.Error(got)
	}
}

func writeFiles(t *testing.T, files map[string]string) {
	t.Chdir(t.TempDir())
	for name, content := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLoad(t *testing.T) {
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune("kind: é\r\n")) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	t.Setenv("APPLY_TEST_KEY", "k")
	writeFiles(t, map[string]string{
		"d/a.yaml": "\ufeffkind: a\nsecret_env: APPLY_TEST_KEY\n", "d/b.YML": string(wide), "d/notes.txt": "{", "d/.git/x.json": "{",
		"d/sub/c.json": `{"kind":"c","text_file":"../pack.yaml","schema":{"x_file":"y"}}`, "d/pack.yaml": "pack: [",
		"unset.yaml": "kind: a\nsecret_env: APPLY_TEST_UNSET\n", "missing.yaml": "kind: a\nsecret_file: gone\n",
		"both.yaml": "secret_env: APPLY_TEST_KEY\nsecret_file: both.yaml\n", "e/a.yaml": "kind: a", "e/empty.yaml": "", "none/notes.txt": "",
	})
	got := describe(Load([]string{"d", "./d/a.yaml", "-"}, strings.NewReader("kind: s")))
	want := `d/a.yaml:1 {"kind":"a"} map["secret":"k"]; d/b.YML:1 {"kind":"é"}; d/sub/c.json:1 {"kind":"c","schema":{"x_file":"y"}} map["text":"pack: ["]; stdin:1 {"kind":"s"}`
	if filepath.ToSlash(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for path, want := range map[string]string{
		"unset.yaml": "unset.yaml:1: secret_env: the environment variable APPLY_TEST_UNSET is empty or not set", "missing.yaml": "gone does not exist",
		"both.yaml": "secret is given twice", "e": "empty.yaml has no objects", "none": "none has no *.yaml", "-": "stdin has no objects", "absent": "absent",
	} {
		if got := describe(Load([]string{"d", path}, strings.NewReader(""))); !strings.HasPrefix(got, "error: ") || !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
	writeFiles(t, map[string]string{strings.Repeat("d/", maxDirectoryDepth+2) + "a.yaml": "kind: a"})
	if got := describe(Load([]string{"d"}, nil)); !strings.Contains(got, "directories deep") {
		t.Error(got)
	}
}

func TestFormat(t *testing.T) {
	got := Format([]json.RawMessage{
		[]byte(`{"kind":"gate","name":"no","fleet_id":"*","expression":"result.n \u003e 0","check":{"action":"a:b","input":[{"x":1,"y":[]},"1"]}}`),
		[]byte(`{"kind":"pack","text":"a: 1\n\n# b\n","hidden":"\u001b\u202e"}`),
	})
	want := `kind: gate
name: "no"
fleet_id: "*"
expression: result.n > 0
check:
  action: a:b
  input:
    - x: 1
      "y": []
    - "1"
---
kind: pack
text: |
  a: 1

  # b
hidden: "\u001b\u202e"
`
	if string(got) != want {
		t.Errorf("got:\n%s", got)
	}
}

// roundTrip checks that an export of the object reads back as the same object.
func roundTrip(t *testing.T, object []byte) {
	t.Helper()
	out := Format([]json.RawMessage{object, object})
	back, err := Parse("f", out)
	if err != nil || len(back) != 2 || !text.Same(back[0].Object, object) || !text.Same(back[1].Object, object) {
		t.Errorf("%.300s\nwas written as\n%.600s\nand read as %.600s", object, out, describe(back, err))
	}
}

func TestFormatExceedsTheYAMLLimit(t *testing.T) {
	roundTrip(t, []byte(`{"text":`+quote(strings.Repeat("# line\n", yamlfile.MaxBytes/7))+`}`))
}

func FuzzRoundTrip(f *testing.F) {
	for _, s := range []string{"kind: a\n---\n- {b: [1, 2.50, null]}\n", "a\r\nb\r\n", "---\n...\n", " x\n\ty\n\n", "\u0085\ufeff", `{"n":123456789012345678901234567890,"e":1e400}`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		s = strings.ToValidUTF8(s, "")
		roundTrip(t, []byte(`{"text":`+quote(s)+`,"list":[{`+quote(s)+`:`+quote(s)+`}]}`))
		objects, _ := Parse("f", []byte(s))
		for _, o := range objects {
			if !json.Valid(o.Object) {
				t.Fatalf("%q is read as %s", s, o.Object)
			}
		}
	})
}
