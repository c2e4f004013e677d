package main

import (
	"flag"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/chaos/released"
)

var goldenFlag = flag.Bool("golden", false, "add new commands and flags to the list of released ones")

// TestReleasedCommands checks that no released command, argument, flag, short name, enum value or
// environment variable is removed.
func TestReleasedCommands(t *testing.T) {
	parser, err := kong.New(new(cli), kong.Name("quorate"), kong.DefaultEnvars("QUORATE"))
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	var walk func(at string, n *kong.Node)
	walk = func(at string, n *kong.Node) {
		lines = append(lines, at)
		for _, name := range n.Aliases {
			lines = append(lines, at+" also "+name)
		}
		for _, arg := range n.Positional {
			lines = append(lines, at+" "+strings.ToUpper(arg.Name))
		}
		for _, f := range n.Flags {
			flag := at + " --" + f.Name
			lines = append(lines, flag)
			if f.Short != 0 {
				lines = append(lines, at+" -"+string(f.Short))
			}
			for _, word := range strings.FieldsFunc(f.Enum, func(r rune) bool { return r == ',' || r == ' ' }) {
				lines = append(lines, flag+"="+word)
			}
			for _, env := range f.Envs {
				lines = append(lines, flag+" $"+env)
			}
		}
		if n.DefaultCmd != nil {
			walk(at, n.DefaultCmd)
		}
		for _, c := range n.Children {
			walk(at+" "+c.Name, c)
		}
	}
	walk("quorate", parser.Model.Node)
	released.Check(t, "testdata/released.txt", *goldenFlag, lines)
}
