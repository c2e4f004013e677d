package agenttest

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/tdewolff/parse/v2"
	"github.com/tdewolff/parse/v2/js"
	"mvdan.cc/sh/v3/syntax"
)

// maxSourceBytes limits the source to parse. A solution needs about ten lines.
const maxSourceBytes = 16 << 10

// gates maps each language to its source check. No check executes the source.
var gates = map[string]func(source string) error{"go": goGate, "javascript": scriptGate, "sh": shellGate}

func builder() role {
	return role{checkResult: builds,
		words: `Write a function that takes a list of words and gives back the longest, the first of several as long. Answer with a JSON object: "source" is a whole file, "language" is go, javascript or sh. ` +
			`In Go it is func Longest(words []string) string, best without imports; in JavaScript longest(words); in a shell the function longest, whose arguments are the words.`}
}

func builds(result json.RawMessage) error {
	var got struct {
		Language string `json:"language"`
		Source   string `json:"source"`
	}
	if json.Unmarshal(result, &got) != nil || got.Source == "" {
		return fmt.Errorf("the result is not a JSON object with language and source: %.100s", result)
	}
	gate, ok := gates[strings.ToLower(got.Language)]
	switch {
	case !ok:
		return fmt.Errorf("unsupported language %.32q; use go, javascript or sh", got.Language)
	case len(got.Source) > maxSourceBytes:
		return fmt.Errorf("the source has %d bytes; the limit is %d", len(got.Source), maxSourceBytes)
	}
	if err := gate(got.Source); err != nil {
		return fmt.Errorf("the source is invalid: %.300s", strings.Join(strings.Fields(err.Error()), " "))
	}
	return nil
}

// goGate parses Go source, and type-checks it if it has no imports.
func goGate(source string) error {
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, "answer.go", source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	if len(f.Imports) == 0 {
		if _, err := new(types.Config).Check("answer", files, []*ast.File{f}, nil); err != nil {
			return err
		}
	}
	for _, d := range f.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok && fn.Name.Name == "Longest" && fn.Recv == nil && fn.Body != nil &&
			slices.Equal(typesOf(fn.Type.Params), []string{"[]string"}) && slices.Equal(typesOf(fn.Type.Results), []string{"string"}) {
			return nil
		}
	}
	return errors.New("the source has no func Longest(words []string) string")
}

// typesOf returns the type of each parameter or result.
func typesOf(list *ast.FieldList) (names []string) {
	if list == nil {
		return nil
	}
	for _, f := range list.List {
		for range max(len(f.Names), 1) {
			names = append(names, types.ExprString(f.Type))
		}
	}
	return names
}

func scriptGate(source string) error {
	tree, err := js.Parse(parse.NewInputString(source), js.Options{})
	if err != nil {
		return err
	}
	for _, v := range tree.Scope.Declared {
		if string(v.Data) == "longest" {
			return nil
		}
	}
	return errors.New("the source declares no function named longest")
}

// shellGate parses source with bash syntax, a superset of POSIX sh.
func shellGate(source string) error {
	tree, err := syntax.NewParser().Parse(strings.NewReader(source), "answer.sh")
	if err != nil {
		return err
	}
	for _, s := range tree.Stmts {
		if fn, ok := s.Cmd.(*syntax.FuncDecl); ok && fn.Name != nil && fn.Name.Value == "longest" {
			return nil
		}
	}
	return errors.New("the source declares no function named longest")
}
