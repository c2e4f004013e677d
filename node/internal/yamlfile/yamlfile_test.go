package yamlfile

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// numbered repeats a pattern with @ replaced by a counter and ^ by its predecessor.
func numbered(pattern string, n int) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(strings.ReplaceAll(pattern, "@", strconv.Itoa(i+1)), "^", strconv.Itoa(i)))
	}
	return b.String()
}

// convert returns the JSON of a document and the bytes allocated on the way.
func convert(source string) (out []byte, allocated uint64, err error) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	d, err := Read([]byte(source))
	if err == nil {
		out, err = d.JSON()
	}
	runtime.ReadMemStats(&after)
	return out, after.TotalAlloc - before.TotalAlloc, err
}

func TestCostlyDocumentsAreRefused(t *testing.T) {
	long := strings.Repeat("k", 50_000)
	for _, x := range []struct{ source, want string }{
		{strings.Repeat("#", MaxBytes+1), "at most 262144"},
		{"a0: &a0 x\n" + numbered("a@: &a@ [*a^, *a^, *a^]\n", 30), "aliases"},
		{"a0: &a0 {x: 1}\n" + numbered("a@: &a@ {<<: [*a^, *a^]}\n", 30), "aliases"},
		{"a: &a " + long + "\nb: [" + strings.Repeat("*a,", 1000) + "]", "line 2: aliases"},
		{"a: |\n x" + strings.Repeat("\n", 40_000) + "b: 1", "blank lines"},
		{`a: "x` + strings.Repeat("\t ", 40_000) + `x"`, "in a row"},
		{strings.Repeat("<", 40_000), "in a row"},
		{strings.Repeat("a:\n &a\n", 5000), "levels deep"},
		{"a: &a [*a]", "refer to themselves"},
		{"a: &a {}\nb: &b {<<: *a}\nc: &a {<<: *b}", "refer to themselves"},
		{strings.Repeat("[", 30_000), "levels deep"},
		{strings.Repeat("{a: ", 20_000), "levels deep"},
		{strings.Repeat("- ", 30_000), "levels deep"},
		{strings.Repeat("-\na:\n", 10_000), "levels deep"},
		{strings.Repeat("a: !t\n", 10_000), "levels deep"},
		{numbered("k@: 1\n", maxKeys+1), "4096 keys"},
		{strings.Repeat("-\n", maxEmptyValues+2), "no value"},
		{strings.Repeat("---\na\n", 10_000), "one document"},
		{long + ": [" + strings.Repeat("1,", 10_000) + "]", "shorten the keys"},
		{"? " + long + "\n: [" + strings.Repeat("1,", 10_000) + "]", "shorten the keys"},
	} {
		if _, allocated, err := convert(x.source); err == nil || !strings.Contains(err.Error(), x.want) || allocated > 64<<20 {
			t.Errorf("%.40q: %v after allocating %d bytes, want %q", x.source, err, allocated, x.want)
		}
	}
}

var ordinary = map[string]string{
	"":                                   `null`,
	"\ufeffa: |\r\n  x\r\n  y\r\n":       `{"a":"x\ny\n"}`,
	"\xff\xfea\x00:\x00 \x001\x00":       `{"a":1}`,
	"%YAML 1.2\n--- \na: TRUE\n...\n":    `{"a":true}`,
	"a: &a {x: 1}\nb: {<<: *a, y: [*a]}": `{"a":{"x":1},"b":{"x":1,"y":[{"x":1}]}}`,
	"- &a 1\n- *a\n- &a 2\n- *a\n":       `[1,1,2,2]`,
}

func TestOrdinaryDocuments(t *testing.T) {
	for source, want := range ordinary {
		if got, _, err := convert(source); err != nil || string(got) != want {
			t.Errorf("%q: %s, %v", source, got, err)
		}
	}
	for _, entry := range []string{"k@:\n- a: 1\n  b:\n  - x\n", "- &r@\n  a: |\n    x\n  b: 1\n", "k@: &l@\n- !!str 1\n", "-\n  a: {b: [1, {}],\n    c: 2}\n", "k@: !!map\n  \"a\":\n"} {
		if _, _, err := convert(numbered(entry, 1000)); err != nil {
			t.Errorf("1,000 times %q: %v", entry, err)
		}
	}
}

// FuzzRead also repeats its input, since costly documents are long repetitions.
func FuzzRead(f *testing.F) {
	for source := range ordinary {
		f.Add(source, uint16(1))
	}
	f.Add("k@: &a@ [*a^]\n", uint16(500))
	f.Fuzz(func(t *testing.T, pattern string, n uint16) {
		source := numbered(pattern, min(int(n), 1+32<<10/(len(pattern)+1)))
		out, allocated, err := convert(source)
		if err == nil && !json.Valid(out) || allocated > 256<<20 || len(fmt.Sprint(err)) > 4<<10 {
			t.Errorf("%.100s, %v, allocated %d bytes", out, err, allocated)
		}
	})
}
