package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/manual"
	"github.com/quorate/quorate/docs"
)

// newGrammar returns the command-line parser. It calls helped after printing help.
func newGrammar(t *testing.T, helped func(int)) *kong.Kong {
	t.Helper()
	k, err := newParser(io.Discard, io.Discard, helped)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// find returns the command at a path of names, or nil.
func find(n *kong.Node, names ...string) *kong.Node {
	for _, name := range names {
		at := slices.IndexFunc(n.Children, func(c *kong.Node) bool { return c.Name == name })
		if at < 0 {
			return nil
		}
		n = n.Children[at]
	}
	return n
}

var (
	codeBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	codeSpan  = regexp.MustCompile("`([^`\n]+)`")
	// unfinished matches parse errors about missing flags or values.
	unfinished = regexp.MustCompile(`^missing flags|got "EOL"`)
	codeWord   = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
)

// TestCommandsInDocs parses every quorate command in the docs.
func TestCommandsInDocs(t *testing.T) {
	if testing.Short() {
		t.Skip("parses hundreds of command lines")
	}
	// The tests of package docs check that Pages has exactly the pages of the index.
	pages := []string{"../../README.md"}
	err := fs.WalkDir(docs.Pages, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			pages = append(pages, "../../docs/"+path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	parsed, g := 0, newDocsGrammar(t)
	for _, path := range pages {
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		check := func(line string, mention bool) {
			if err := g.parse(line, mention); err == nil {
				parsed++
			} else if !errors.Is(err, errNoCommand) {
				t.Errorf("%s: %s: %v", filepath.Base(path), line, err)
			}
		}
		for _, m := range codeBlock.FindAllStringSubmatch(string(page), -1) {
			if m[1] != "" {
				continue // a program, a script or a tutorial
			}
			for line := range strings.Lines(strings.ReplaceAll(m[2], "&&", "\n")) {
				check(strings.TrimSpace(line), false)
			}
		}
		for _, m := range codeSpan.FindAllStringSubmatch(codeBlock.ReplaceAllString(string(page), ""), -1) {
			check(m[1], true)
		}
	}
	if parsed < 20 {
		t.Errorf("only %d commands were found", parsed)
	}
}

var (
	helpTopic  = regexp.MustCompile(`quorate help ([a-z][a-z0-9_-]*)`)
	sourceFile = regexp.MustCompile(`\.(go|py|ts|js|html|md|yaml|sh)$`)
)

// TestHelpTopicsInSourceResolve checks every "quorate help TOPIC" in the repository.
func TestHelpTopicsInSourceResolve(t *testing.T) {
	if testing.Short() {
		t.Skip("checks the help of every command")
	}
	commands := newGrammar(t, nil).Model.Node
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "node_modules" || d.Name() != ".." && strings.HasPrefix(d.Name(), ".")):
			return filepath.SkipDir
		case d.IsDir() || !sourceFile.MatchString(path):
			return nil
		}
		text, err := os.ReadFile(path)
		for _, m := range helpTopic.FindAllStringSubmatch(string(text), -1) {
			if _, found := manual.Topic(docs.Pages, m[1], 80); !found && find(commands, m[1]) == nil {
				t.Errorf("%s: %q shows nothing", path, m[0])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

var errNoCommand = errors.New("not a quorate command")

// docsGrammar parses many command lines with one parser, which is slow to build.
type docsGrammar struct {
	parser *kong.Kong
	helped bool // whether the current line printed help
}

func newDocsGrammar(t *testing.T) *docsGrammar {
	g := new(docsGrammar)
	g.parser = newGrammar(t, func(int) { g.helped = true })
	return g
}

// reset forgets the previous line. Otherwise its flags would satisfy this line's required flags.
func (g *docsGrammar) reset() {
	g.helped = false
	_ = kong.Visit(g.parser.Model, func(v kong.Visitable, next kong.Next) error { // never fails
		switch v := v.(type) {
		case *kong.Value:
			v.Set, v.Active = false, false
		case *kong.Node:
			v.Active = false
		}
		return next(nil)
	})
}

// parse returns the parse error of a quorate command line. If mention is set, the line may be a
// bare command name or omit required flags and values.
func (g *docsGrammar) parse(line string, mention bool) error {
	line, _, _ = strings.Cut(line, " # ")
	line, _, _ = strings.Cut(line, " > ") // strip output redirection
	line, _, _ = strings.Cut(line, " < ") // strip input redirection
	words := codeWord.FindAllString(line, -1)
	if len(words) < 2 || strings.TrimPrefix(words[0], "bin/") != "quorate" {
		return errNoCommand
	}
	for i, w := range words {
		if len(w) > 1 && (w[0] == '\'' || w[0] == '"') {
			words[i] = w[1 : len(w)-1]
		}
	}
	g.reset()
	if mention && find(g.parser.Model.Node, words[1:]...) != nil {
		return nil
	}
	_, err := g.parser.Parse(words[1:])
	if g.helped || mention && err != nil && unfinished.MatchString(err.Error()) {
		return nil
	}
	return err
}

func TestDocsGrammarRejectsInvalidCommands(t *testing.T) {
	g := newDocsGrammar(t)
	for line, fits := range map[string]bool{
		"quorate submit echo:hello --input '{\"n\": 1}' --wait # a task": true,
		"bin/quorate agent run --id a --can 'x:*' -- cat":                true,
		"quorate start --help":                true,
		"quorate start":                       false, // without --data-dir
		"quorate submit echo:hello --no-such": false,
		"quorate frobnicate":                  false,
	} {
		if err := g.parse(line, false); (err == nil) != fits {
			t.Errorf("%s: %v", line, err)
		}
	}
	if g.parse("quorate start --data-dir d", false) != nil || g.parse("quorate start", false) == nil {
		t.Error("a flag of one line satisfies the next")
	}
}
