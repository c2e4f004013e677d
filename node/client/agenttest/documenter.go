package agenttest

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"slices"
	"strings"
)

// rooms is the package that a documenter must document. It exports three functions.
const rooms = `package rooms

var free = map[int][]string{1: {"blue"}, 2: {"red", "green"}}

func Rooms(beds int) []string { return free[beds] }

func Reserve(room, guest string, nights int) (key string, err error) { return take(room, guest, nights, false) }

func Cancel(key string, refund bool) error { return drop(key, refund, "cancelled") }

func take(room, guest string, nights int, force bool) (string, error) { return room + "/" + guest, nil }

func drop(key string, refund bool, reason string) error { return nil }
`

const (
	minWords          = 3 // minimum words in a function's description
	maxReportedErrors = 5 // maximum errors in the report
)

func documenter() role {
	return role{text: rooms, checkResult: documented,
		words: `Document the Go package in the input's text for those who use it: each exported function, and nothing else. ` +
			`Answer with a JSON object: "functions" is a list of objects with "name", "parameters" (a list of their names) and "text" (a sentence that says what it does).`}
}

// exported returns the parameter names of each exported function in a Go file.
func exported(source string) (map[string][]string, error) {
	f, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	found := map[string][]string{}
	for _, d := range f.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok && fn.Name.IsExported() {
			found[fn.Name.Name] = nil
			for _, p := range fn.Type.Params.List {
				for _, name := range p.Names {
					found[fn.Name.Name] = append(found[fn.Name.Name], name.Name)
				}
			}
		}
	}
	return found, nil
}

// documentation is the agent's documentation of one function.
type documentation struct {
	Name       string   `json:"name"`
	Parameters []string `json:"parameters"`
	Text       string   `json:"text"`
}

func documented(result json.RawMessage) error {
	var got struct {
		Functions []documentation `json:"functions"`
	}
	if json.Unmarshal(result, &got) != nil || len(got.Functions) == 0 {
		return fmt.Errorf("the result is not a JSON object with functions: %.100s", result)
	}
	want, err := exported(rooms)
	if err != nil {
		return err
	}
	var wrong []string
	for _, f := range got.Functions {
		if has, ok := want[f.Name]; ok {
			wrong = append(wrong, f.against(has)...)
		} else {
			wrong = append(wrong, fmt.Sprintf("it documents %.64q, which is not exported", f.Name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if !slices.ContainsFunc(got.Functions, func(f documentation) bool { return f.Name == name }) {
			wrong = append(wrong, "it omits "+name)
		}
	}
	if len(wrong) > 0 {
		return errors.New(strings.Join(wrong[:min(len(wrong), maxReportedErrors)], "; "))
	}
	return nil
}

// against returns the errors in f, given the function's actual parameters.
func (f *documentation) against(has []string) (wrong []string) {
	for _, p := range has {
		if !slices.Contains(f.Parameters, p) {
			wrong = append(wrong, fmt.Sprintf("%s lacks the parameter %s", f.Name, p))
		}
	}
	for _, p := range f.Parameters {
		if !slices.Contains(has, p) {
			wrong = append(wrong, fmt.Sprintf("%s has no parameter %.64q", f.Name, p))
		}
	}
	if len(strings.Fields(f.Text)) < minWords {
		wrong = append(wrong, f.Name+" has no description")
	}
	return wrong
}
