package eval

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/quorate/quorate/node/api/textfile"
)

var (
	placeholder = regexp.MustCompile(`(?s)\{\{.*?\}\}|\{%.*?%\}|\{#.*?#\}`)
	variable    = regexp.MustCompile(`^\{\{\s*([\pL_][\pL\d_]*(?:\.[\pL\d_]+|\[\d+\])*)\s*(?:\|\s*(trim|lower|upper|dump|safe)\s*)?\}\}$`)
)

// render substitutes variables in the subset of Nunjucks that has {{name}}, {{a.b}} and one simple filter.
// It rejects all other syntax. An undefined variable is empty if optional is set, and otherwise an error.
func render(template string, vars object, optional bool) (out string, err error) {
	size := len(template)
	out = placeholder.ReplaceAllStringFunc(template, func(s string) string {
		m := variable.FindStringSubmatch(s)
		if err != nil || strings.HasPrefix(s, "{#") {
			return ""
		} else if m == nil {
			err = fmt.Errorf("the template syntax %.60q is not supported; use {{name}}", s)
			return ""
		}
		v, found := lookup(vars, m[1])
		if size += len(v); !found && (!optional || strings.HasPrefix(m[1], "env.")) {
			err = fmt.Errorf("the template variable %s is not defined in vars", m[1])
		} else if size > textfile.MaxBytes {
			err = fmt.Errorf("a template expands to more than %d bytes", textfile.MaxBytes)
		}
		switch m[2] {
		case "trim":
			return strings.TrimSpace(textOf(v))
		case "lower":
			return strings.ToLower(textOf(v))
		case "upper":
			return strings.ToUpper(textOf(v))
		case "dump":
			return string(unescape(v))
		}
		return textOf(v)
	})
	return out, err
}

// renderValue renders every string in a JSON value.
func renderValue(v json.RawMessage, vars object, optional bool) (_ json.RawMessage, err error) {
	if !placeholder.Match(v) {
		return v, nil
	}
	if s, ok := stringOf(v); ok {
		s, err = render(s, vars, optional)
		return encode(s), err
	}
	if list, ok := listOf(v); ok {
		for i := range list {
			if list[i], err = renderValue(list[i], vars, optional); err != nil {
				return nil, err
			}
		}
		return encode(list), nil
	}
	o := objectOf(v)
	for _, name := range o.names() {
		if o[name], err = renderValue(o[name], vars, optional); err != nil {
			return nil, err
		}
	}
	return encode(o), nil
}
