package taskfile

import (
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client/execagent"
)

// readLines returns the inputs and keys of the tasks of a file.
func readLines(t *testing.T, file string) (inputs, keys []string, _ error) {
	lines, err := ReadLines(strings.NewReader(file), api.TaskSpec{IdempotencyKey: "k"})
	if err != nil {
		return nil, nil, err
	}
	for {
		spec, _, err := lines.Next()
		if errors.Is(err, io.EOF) {
			return inputs, keys, nil
		}
		var input string
		if err := errors.Join(err, json.Unmarshal(spec.Input, &input)); err != nil {
			t.Fatalf("%q: input %s: %v", file, spec.Input, err)
		}
		inputs = append(inputs, input)
		keys = append(keys, spec.IdempotencyKey)
	}
}

func TestLinesStayText(t *testing.T) {
	odd := []string{" a  b\t", " ", `"q" 'r' \n`, "-rf", "# c", "$HOME `x`", "Größe 日本\u2028", `{"input":1}`, "12", "null", "a\rb", "\uFFFD",
		strings.Repeat("x", execagent.MaxInputEnvBytes)}
	for name, c := range map[string]struct {
		file string
		want []string
	}{
		"LF":                    {strings.Join(odd, "\n") + "\n", odd},
		"CRLF, no final ending": {strings.Join(odd, "\r\n"), odd},
		"empty lines":           {"\na\n\r\n\nb\n\n", []string{"a", "b"}},
		"two marked files":      {"\uFEFFa\r\n\uFEFFb\r\n", []string{"a", "b"}},
		"UTF-16LE":              {"\xff\xfe\xe9\x00\r\x00\n\x00b\x00", []string{"é", "b"}},
		"UTF-16BE":              {"\xfe\xff\x00a", []string{"a"}},
		"UTF-16 without a mark": {"a\x00\n\x00b\x00\n\x00", []string{"a", "b"}},
		"empty file":            {"", nil},
	} {
		if got, _, err := readLines(t, c.file); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %.40q, %v; want %.40q", name, got, err, c.want)
		}
	}
}

func TestBadLineIsRefusedWithItsNumber(t *testing.T) {
	for file, want := range map[string]string{
		"a\n\ncaf\xe9\n":              "line 3, byte 4: 0xe9 is not UTF-8",
		"a\nb\x00c\n":                 "line 2: the line contains a NUL",
		".\x00./a\x00./b\x00":         "line 1: the line contains a NUL",
		"a\rb\r":                      "line 1: the lines end with CR",
		"\xff\xfea\x00\n\x00\x00\xd8": "line 2, byte 1: invalid UTF-16",

		"a\n" + strings.Repeat("x", execagent.MaxInputEnvBytes+1): "line 2: the line has 65537 bytes",
		strings.Repeat("\n", textfile.MaxBytes+1):                 "exceeds the size limit",
	} {
		if _, _, err := readLines(t, file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, want %q", file, err, want)
		}
	}
}

func FuzzLinesHaveDistinctKeysInAnyOrder(f *testing.F) {
	long := strings.Repeat("x", node.MaxKeyBytes+1)
	f.Add("aa\nb\naa\n#2:aa\n")
	f.Add(long + "\n" + long + "\n" + long + "y")
	f.Fuzz(func(t *testing.T, file string) {
		inputs, keys, err := readLines(t, file)
		if err != nil {
			return
		}
		slices.Sort(keys)
		if len(slices.Compact(slices.Clone(keys))) != len(inputs) {
			t.Errorf("%q: keys %q repeat", file, keys)
		}
		reversed := "\n\n"
		for _, input := range slices.Backward(inputs) {
			reversed += "\uFEFF" + input + "\r\n"
		}
		_, again, err := readLines(t, reversed)
		slices.Sort(again)
		if err != nil || !slices.Equal(keys, again) {
			t.Errorf("%q in reverse: keys %q, %v; want %q", file, again, err, keys)
		}
	})
}

// The cluster rejects a key that is not a valid name, whatever the line may contain.
func TestEveryLineHasAValidKey(t *testing.T) {
	lines := []string{"a\tb", "trailing ", " leading", " ", "a\rb", "a\u2028b", "\x1b[0m", "a\u00a0", "plain"}
	_, keys, err := readLines(t, strings.Join(lines, "\n"))
	if err != nil || len(keys) != len(lines) {
		t.Fatalf("got keys %q and error %v, want %d keys", keys, err, len(lines))
	}
	for i, key := range keys {
		if fault := text.Name(key); fault != nil {
			t.Errorf("line %q has the key %q: %s", lines[i], key, fault.What)
		}
	}
}

func TestKeyOfALongLineFitsTheLimit(t *testing.T) {
	longest := strings.Repeat("x", node.MaxKeyBytes-len("k:"))
	_, keys, err := readLines(t, strings.Join([]string{longest, longest, longest + "x", longest + longest}, "\n"))
	if err != nil || keys[0] != "k:"+longest {
		t.Fatalf("got keys %q and error %v, want the first line's text in its key", keys, err)
	}
	for i, key := range keys {
		if len(key) > node.MaxKeyBytes {
			t.Errorf("line %d has a key of %d bytes, want at most %d", i+1, len(key), node.MaxKeyBytes)
		}
	}
}
