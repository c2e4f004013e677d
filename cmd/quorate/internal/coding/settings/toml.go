package settings

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/BurntSushi/toml"
)

// PutTable adds a table with the given lines to a TOML document, replacing any table of that name.
// Other tables and their comments are preserved.
func PutTable(text []byte, name, lines string) ([]byte, error) {
	text, err := DropTable(text, name)
	if err != nil {
		return nil, err
	}
	var before any
	if before, err = tables(text); err != nil {
		return nil, err
	}
	for key := range strings.SplitSeq(name, ".") {
		in, _ := before.(map[string]any)
		before = in[key]
	}
	if before != nil {
		return nil, errors.New(name + " is already defined in another form")
	}
	if text = bytes.Clone(text); len(text) > 0 && !bytes.HasSuffix(text, []byte("\n")) {
		text = append(text, '\n')
	}
	if len(text) > 0 {
		text = append(text, '\n')
	}
	text = fmt.Appendf(text, "[%s]\n%s", name, lines)
	if _, err := tables(text); err != nil { // an inline table cannot be extended
		return nil, fmt.Errorf("cannot add %s: %w", name, err)
	}
	return text, nil
}

func tables(text []byte) (v map[string]any, err error) {
	if err := toml.Unmarshal(text, &v); err != nil {
		return nil, fmt.Errorf("invalid TOML: %w", err)
	}
	return v, nil
}

// DropTable removes a table and its subtables.
func DropTable(text []byte, name string) ([]byte, error) {
	before, err := tables(text)
	if err != nil {
		return nil, err
	}
	ours := regexp.MustCompile(`(?m)^\[` + regexp.QuoteMeta(name) + `(\.[^\]]+)?\][ \t]*(#.*)?(\r?\n[^\s#\[].*)*(\r?\n)?`)
	if !ours.Match(text) {
		return text, nil
	}
	out := ours.ReplaceAll(text, nil)
	if !bytes.HasSuffix(bytes.TrimRight(text, "\n"), bytes.TrimRight(out, "\n")) { // the table was last, so also remove the blank line before it
		out = append(bytes.TrimRight(out, "\n"), '\n')
	}
	if len(bytes.TrimSpace(out)) == 0 {
		out = nil
	}
	after, err := tables(out)
	if err != nil || !onlyRemoved(before, after, strings.Split(name, ".")) {
		return nil, errors.New("the table " + name + " cannot be removed without affecting other settings")
	}
	return out, nil
}

// onlyRemoved reports whether the two documents are equal except that the value at path was removed.
func onlyRemoved(before, after map[string]any, path []string) (gone bool) {
	for key, b := range before {
		a, ok := after[key]
		if key != path[0] {
			if !ok || fmt.Sprint(a) != fmt.Sprint(b) {
				return false
			}
			continue
		}
		if gone = !ok; len(path) > 1 {
			inner, _ := a.(map[string]any)
			outer, _ := b.(map[string]any)
			gone = onlyRemoved(outer, inner, path[1:])
		}
		if !gone {
			return false
		}
	}
	return gone
}

// PutKey adds a top-level key to a TOML document. It returns an error if the key exists.
func PutKey(text []byte, key, value string) ([]byte, error) {
	before, err := tables(text)
	if err != nil {
		return nil, err
	}
	if _, ok := before[key]; ok {
		return nil, errors.New(key + " is already set")
	}
	return fmt.Appendf(nil, "%s = %s\n%s", key, value, text), nil
}

// DropKey removes a top-level key if it has the given value.
func DropKey(text []byte, key, value string) ([]byte, error) {
	top := text
	if i := regexp.MustCompile(`(?m)^[ \t]*\[`).FindIndex(text); i != nil {
		top = text[:i[0]]
	}
	at := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(key+" = "+value) + `[ \t]*\r?\n`).FindIndex(top)
	if at == nil {
		return text, nil
	}
	return splice(text, at[0], at[1], ""), nil
}
