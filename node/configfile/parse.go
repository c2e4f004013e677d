package configfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/internal/yamlfile"
)

// Parse returns the objects in the UTF-8 text of the named file. It leaves their references unresolved.
func Parse(name string, b []byte) (objects []api.ConfigObject, err error) {
	b = bytes.ReplaceAll(bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
	if strings.EqualFold(filepath.Ext(name), ".json") && len(bytes.TrimSpace(b)) > 0 {
		if _, err := textfile.JSON(b); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	for _, d := range split(b) {
		items, err := d.items()
		if err != nil {
			return nil, fmt.Errorf("%s: %s", name, d.relocate(err))
		}
		for _, item := range items {
			source := fmt.Sprintf("%s:%d", name, d.line+item.Line-1)
			if item.JSON[0] != '{' {
				return nil, fmt.Errorf("%s: this is not an object; write kind: KIND and one FIELD: VALUE on each line", source)
			}
			if objects = append(objects, api.ConfigObject{Source: source, Object: item.JSON}); len(objects) > api.MaxApplyObjects {
				return nil, fmt.Errorf("%s: there are more than %d objects; apply them in several parts", source, api.MaxApplyObjects)
			}
		}
	}
	return objects, nil
}

// YAMLToJSON converts one YAML document of any shape and up to 2 MiB to JSON, within the limits on depth and aliases
// that apply to configuration files. An integer with a leading zero stays text.
func YAMLToJSON(b []byte) ([]byte, error) { return yamlfile.Data(b) }

// document is a part of a YAML stream.
type document struct {
	text []byte
	line int // of its first line in the file
}

// marker matches a line that starts or ends a document. YAML forbids such a line inside a value.
var marker = regexp.MustCompile(`(?m)^(---|\.\.\.)([ \t]|$)`)

// directives matches the text before a marker if it has only comments and directives, such as %YAML 1.2.
var directives = regexp.MustCompile(`\A(?:[ \t]*(?:#.*)?\n|%.*\n)*\z`)

// split divides a stream into documents, so that the size limit of package yamlfile applies to each.
func split(b []byte) (all []document) {
	start, line := 0, 1
	for _, m := range marker.FindAllIndex(b, -1) {
		if !directives.Match(b[start:m[0]]) {
			all = append(all, document{b[start:m[0]], line})
		}
		start, line = m[1], line+bytes.Count(b[start:m[1]], []byte("\n"))
	}
	return append(all, document{b[start:], line})
}

// items returns the document's elements if it is a list, and otherwise the document itself.
func (d document) items() ([]yamlfile.Item, error) {
	if text.JSON(d.text) != nil {
		doc, err := yamlfile.Parse(d.text)
		if err != nil {
			return nil, err
		}
		return doc.Items()
	}
	value := bytes.TrimSpace(d.text)
	parts := []child{{value: value, end: len(bytes.TrimRight(d.text, " \t\n"))}}
	if value[0] == '[' {
		parts = children(d.text)
	}
	var items []yamlfile.Item
	line, counted := 1, 0
	for _, p := range parts {
		start := p.end - len(p.value)
		line, counted = line+bytes.Count(d.text[counted:start], []byte("\n")), start
		items = append(items, yamlfile.Item{Line: line, JSON: p.value})
	}
	return items, nil
}

// position matches the line numbers in an error of package yamlfile.
var position = regexp.MustCompile(`(?m)^(line |\[|> )(\d+)`)

// relocate returns the text of an error with the file's line numbers in place of the document's.
func (d document) relocate(err error) string {
	if !position.MatchString(err.Error()) {
		return fmt.Sprintf("the document at line %d: %v", d.line, err)
	}
	return position.ReplaceAllStringFunc(err.Error(), func(s string) string {
		m := position.FindStringSubmatch(s)
		line, _ := strconv.Atoi(m[2]) // the pattern matched digits
		return m[1] + strconv.Itoa(line+d.line-1)
	})
}

// child is a member of a JSON object or an element of an array.
type child struct {
	key   string
	value json.RawMessage
	end   int // offset of the end of the value
}

// children returns the members or elements of valid JSON, in order.
func children(b []byte) (all []child) {
	d := json.NewDecoder(bytes.NewReader(b))
	open, _ := d.Token()
	for (open == json.Delim('{') || open == json.Delim('[')) && d.More() {
		var c child
		if open == json.Delim('{') {
			key, _ := d.Token()
			c.key, _ = key.(string)
		}
		if d.Decode(&c.value) != nil {
			break
		}
		c.end = int(d.InputOffset())
		all = append(all, c)
	}
	return all
}
