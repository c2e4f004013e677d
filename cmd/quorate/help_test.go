package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/manual"
	"github.com/quorate/quorate/docs"
)

// helpOf returns the output of a command's --help.
func helpOf(t *testing.T, path string) string {
	t.Helper()
	var out, errs strings.Builder
	if code := run(append(strings.Fields(path), "--help"), nil, &out, &errs); code != exitDone {
		t.Fatalf("quorate %s --help: exit code %d: %s", path, code, &errs)
	}
	return out.String()
}

// quorateCommand matches the quorate command within a pipeline or process substitution.
var quorateCommand = regexp.MustCompile(`quorate [^|)]*`)

// TestExamples checks that every visible command's help ends with examples of that command, and
// that all examples parse.
func TestExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("parses hundreds of command lines")
	}
	app := newGrammar(t, nil).Model.Node
	var walk func(*kong.Node)
	walk = func(n *kong.Node) {
		list := examplesOf(n)
		if len(list) == 0 {
			t.Errorf("%s has no example in examples.go", n.FullPath())
		} else if help := helpOf(t, n.Path()); !strings.HasSuffix(help, "\nExamples:\n  "+strings.Join(list, "\n  ")+"\n") {
			t.Errorf("the help of %s does not end with its examples:\n%s", n.FullPath(), help)
		}
		for _, c := range n.Children {
			if !c.Hidden {
				walk(c)
			}
		}
	}
	walk(app)

	g := newDocsGrammar(t)
	for path, list := range examples {
		if find(app, strings.Fields(path)...) == nil {
			t.Errorf("examples for unknown command %q", path)
		}
		for _, example := range list {
			line := quorateCommand.FindString(strings.ReplaceAll(example, "\\\n", ""))
			if !strings.HasPrefix(line, "quorate "+path) {
				t.Errorf("%s: not an example of %q", example, path)
			}
			if err := g.parse(line, false); err != nil {
				t.Errorf("%s: %v", example, err)
			}
		}
	}
}

// TestOverview checks that the top-level help fits one screen and names every visible command,
// and that a command group's help lists its subcommands.
func TestOverview(t *testing.T) {
	if testing.Short() {
		t.Skip("parses hundreds of command lines")
	}
	const maxRows, maxColumns = 80, 80
	help := helpOf(t, "")
	if rows := strings.Count(help, "\n"); rows > maxRows {
		t.Errorf("the overview has %d lines, want at most %d", rows, maxRows)
	}
	for line := range strings.SplitSeq(help, "\n") {
		if width(line) > maxColumns {
			t.Errorf("wider than %d columns: %s", maxColumns, line)
		}
	}
	for _, c := range newGrammar(t, nil).Model.Children {
		listed := regexp.MustCompile(`(?m)^  ` + c.Name + ` +[A-Z]|^Other:.* ` + c.Name + `(,|$)`).MatchString(help)
		if listed == c.Hidden {
			t.Errorf("%s: listed %t, hidden %t", c.Name, listed, c.Hidden)
		}
		if len(c.Children) == 0 {
			continue
		}
		commands, _, _ := strings.Cut(helpOf(t, c.Name), "\nExamples:")
		for _, sub := range c.Children {
			if strings.Contains(commands, "\n  "+sub.Path()+" ") == sub.Hidden {
				t.Errorf("%s (hidden %t) in the help of %s:\n%s", sub.Path(), sub.Hidden, c.Name, commands)
			}
		}
	}
}

func TestCommandHelpIsShort(t *testing.T) {
	if testing.Short() {
		t.Skip("parses hundreds of command lines")
	}
	const maxRows = 80
	unwanted := regexp.MustCompile(`=(U?INT|FLOAT)\b|--patience=|--config=`)
	for _, c := range newGrammar(t, nil).Model.Leaves(true) {
		help := helpOf(t, commandName(c))
		if rows := strings.Count(help, "\n"); rows > maxRows {
			t.Errorf("%s: %d lines, want at most %d; add it to mainFlags or briefParagraphs", c.Path(), rows, maxRows)
		}
		if found := unwanted.FindString(help); found != "" {
			t.Errorf("%s: the help contains %q, a Go type or a shared flag's description", c.Path(), found)
		}
		for _, f := range c.Flags {
			if !f.Hidden && !strings.Contains(strings.ReplaceAll(help, "[no-]", ""), "--"+f.Name) {
				t.Errorf("%s: the help does not name --%s", c.Path(), f.Name)
			}
		}
		for name := range strings.FieldsSeq(mainFlags[c.Path()]) {
			if !hasFlag(c.Flags, name) {
				t.Errorf("%s: mainFlags lists the unknown flag --%s", c.Path(), name)
			}
		}
	}
}

func TestCommandHelpNamesItsPage(t *testing.T) {
	if testing.Short() {
		t.Skip("checks the help of every command")
	}
	for _, c := range newGrammar(t, nil).Model.Children {
		_, isPage := manual.Topic(docs.Pages, c.Name+".md", 80)
		if isPage && !strings.Contains(helpOf(t, c.Name), " help "+c.Name+".md\n") {
			t.Errorf("the help of %s does not name the page %[1]s.md", c.Name)
		}
	}
}
