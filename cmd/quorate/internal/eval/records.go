package eval

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/taskfile"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/configfile"
)

// record is a JSON object, a YAML mapping or a row of a table.
type record struct {
	source    string // file and line
	dir       string // the directory that file:// references start from
	fields    object
	raw       json.RawMessage // nil for a row
	semicolon bool            // the row is from a table whose locale may use a decimal comma
}

type object map[string]json.RawMessage

func (o object) names() []string { return slices.Sorted(maps.Keys(o)) }

func (o object) has(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return o[name] != nil })
}

// objectOf returns the members of a JSON object, or nil for any other value.
func objectOf(v json.RawMessage) (o object) {
	if len(v) > 0 && v[0] == '{' && json.Unmarshal(v, &o) == nil {
		return o
	}
	return nil
}

// listOf returns the elements of a JSON array. ok is false for any other value.
func listOf(v json.RawMessage) (list []json.RawMessage, ok bool) {
	ok = len(v) > 0 && v[0] == '[' && json.Unmarshal(v, &list) == nil
	return list, ok
}

// oneOrMany returns the elements of an array, nothing for null, and otherwise the value itself.
func oneOrMany(v json.RawMessage) []json.RawMessage {
	if list, ok := listOf(v); ok || isNull(v) {
		return list
	}
	return []json.RawMessage{v}
}

func stringOf(v json.RawMessage) (s string, ok bool) {
	ok = len(v) > 0 && v[0] == '"' && json.Unmarshal(v, &s) == nil
	return s, ok
}

func isNull(v json.RawMessage) bool { return len(v) == 0 || string(v) == "null" }

// textOf returns the content of a JSON string, or the compact text of any other value.
func textOf(v json.RawMessage) string {
	if s, ok := stringOf(v); ok {
		return s
	}
	var b bytes.Buffer
	_ = json.Compact(&b, v) // fails only for an absent value, whose text is empty
	return string(unescape(b.Bytes()))
}

// jsonEscape matches one escape sequence of a JSON string. A surrogate pair counts as one.
var jsonEscape = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|\\u....|\\.`)

// unescape returns the same JSON value with only the escapes that JSON requires. Encoders differ in whether
// they escape <, >, &, / and non-ASCII characters, and that must not change a verdict.
func unescape(v json.RawMessage) json.RawMessage {
	if bytes.IndexByte(v, '\\') < 0 {
		return v
	}
	return jsonEscape.ReplaceAllFunc(v, func(escape []byte) []byte {
		s, ok := stringOf([]byte(`"` + string(escape) + `"`))
		switch {
		case !ok || s == "\ufffd" && !bytes.EqualFold(escape, []byte(`\ufffd`)): // half of a surrogate pair
			return escape
		case s[0] < ' ' || s == `"` || s == `\`:
			quoted := encode(s)
			return quoted[1 : len(quoted)-1]
		}
		return []byte(s)
	})
}

// embedded returns the JSON value that a string contains, or else v.
func embedded(v json.RawMessage) json.RawMessage {
	if s, ok := stringOf(v); ok && text.JSON([]byte(s)) == nil {
		return bytes.TrimSpace([]byte(s))
	}
	return v
}

// structured returns the object or array that a string contains, or else v.
func structured(v json.RawMessage) json.RawMessage {
	if e := embedded(v); len(e) > 0 && (e[0] == '{' || e[0] == '[') {
		return e
	}
	return v
}

// sniffBytes is the length of the prefix that determines a file's format.
const sniffBytes = 4096

var (
	jsonStart = regexp.MustCompile(`\A\s*(\{|\[\s*([{\]]|\z))`)
	yamlStart = regexp.MustCompile(`\A(\s*#.*\n)*\s*(---|- |\w+:\s)`)
)

// eachRecord calls fn for each record of a file.
func (r *reader) eachRecord(path string, fn func(*record) error) error {
	in, name := r.Stdin, "standard input"
	if path != "-" || in == nil {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		in, name = f, path
	}
	visit := func(x *record) error {
		x.source, x.dir = name+", "+x.source, filepath.Dir(path)
		return at(x.source, fn(x))
	}
	decoded := bufio.NewReaderSize(textfile.NewReader(in), sniffBytes)
	start, _ := decoded.Peek(sniffBytes) // the next read reports any error
	switch extension := strings.ToLower(filepath.Ext(path)); {
	case bytes.HasPrefix(start, []byte("PK\x03\x04")), bytes.HasPrefix(start, []byte("\xd0\xcf\x11\xe0")):
		return at(name, errors.New("this is a spreadsheet or a ZIP archive; save the sheet as CSV UTF-8"))
	case bytes.HasPrefix(start, []byte("PAR1")), bytes.HasPrefix(start, []byte("\x1f\x8b")):
		return at(name, errors.New("this is a Parquet or gzip file; convert it to JSON Lines or CSV"))
	case bytes.HasPrefix(start, []byte("version https://git-lfs")):
		return at(name, errors.New("this is a Git LFS pointer; download the data with git lfs pull"))
	case extension == ".yaml" || extension == ".yml":
		return at(name, yamlRecords(decoded, visit))
	case jsonStart.Match(start) || strings.Contains(extension, "json"):
		return at(name, jsonRecords(decoded, visit))
	case extension != ".csv" && extension != ".tsv" && yamlStart.Match(start):
		return at(name, yamlRecords(decoded, visit))
	}
	s, converted, err := readTable(decoded)
	if err != nil {
		return at(name, err)
	}
	if converted {
		r.warn("%s is not UTF-8, so it was read as Windows-1252; if characters look wrong, save it as CSV UTF-8", name)
	}
	return at(name, tableRecords(s, r.isKnownColumn, visit))
}

func jsonRecords(in io.Reader, fn func(*record) error) error {
	for f := taskfile.NewReader(in, nil); ; {
		var raw json.RawMessage
		line, err := f.Decode(&raw)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := fn(&record{source: fmt.Sprint("line ", line), fields: objectOf(raw), raw: raw}); err != nil {
			return err
		}
	}
}

func yamlRecords(in io.Reader, fn func(*record) error) error {
	b, err := textfile.ReadAll(in)
	if err != nil {
		return err
	}
	if b, err = configfile.YAMLToJSON(b); err != nil {
		return err
	}
	for i, raw := range oneOrMany(b) {
		x := &record{source: fmt.Sprint("item ", i+1), fields: objectOf(raw), raw: raw}
		if s, _ := stringOf(raw); strings.HasPrefix(s, fileScheme) {
			x.fields = object{"tests": raw}
		} else if x.fields == nil {
			return fmt.Errorf("%s is %s; want a mapping with the fields of a case", x.source, text.Excerpt(raw))
		}
		if b[0] == '{' {
			x.source = "top level"
		}
		if err := fn(x); err != nil {
			return err
		}
	}
	return nil
}

// wrappedRecords returns the records of a file such as {"examples":[…]}, or nil if x is itself a case.
func (r *reader) wrappedRecords(x *record) (records []*record) {
	if _, found := lookup(x.fields, r.ExpectField); found || x.raw == nil || x.fields.has("action", "input") || len(expectedFields(x.fields)) > 0 {
		return nil
	}
	for _, name := range []string{"cases", "data", "examples", "items", "records", "rows", "samples"} {
		list, _ := listOf(x.fields[name])
		for i, raw := range list {
			if objectOf(raw) == nil {
				return nil
			}
			records = append(records, &record{source: fmt.Sprintf("%s, %s[%d]", x.source, name, i), dir: x.dir, fields: objectOf(raw), raw: raw})
		}
		if records != nil {
			break
		}
	}
	return records
}
