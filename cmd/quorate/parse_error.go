package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// explainParseError returns the command whose help applies to a parse error, such as "quorate task", and
// the error to print. For an unknown subcommand, that error lists the known ones.
func explainParseError(err error) (command string, _ error) {
	var failure *kong.ParseError
	if !errors.As(err, &failure) || failure.Context == nil || failure.Context.Selected() == nil {
		return "quorate", err
	}
	selected := failure.Context.Selected()
	rest, unexpected := strings.CutPrefix(err.Error(), "unexpected argument ") // kong has no type for this error
	word, similar, _ := strings.Cut(rest, ", did you mean ")
	group := selected
	if isImplied(selected, failure.Context.Args, word) {
		group = selected.Parent
	}
	if !unexpected || len(group.Children) == 0 {
		return selected.FullPath(), err
	}
	var names []string
	for _, c := range group.Children {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	if similar != "" {
		similar = " (did you mean " + similar + ")"
	}
	command = "quorate " + commandName(group)
	known := strings.Join(names, ", ")
	if command == "quorate crew" && slices.Contains([]string{"cancel", "retry", "logs"}, word) {
		known += "; for a crew's task, use `quorate task " + word + "`"
	}
	return command, fmt.Errorf("unknown command %q%s; %s has %s", word, similar, command, known)
}

// isImplied reports whether a command without arguments was selected only as its group's default, so that word
// stands where a command's name belongs.
func isImplied(command *kong.Node, args []string, word string) bool {
	before := args[:max(slices.Index(args, word), 0)]
	return command.Parent.DefaultCmd == command && len(command.Positional) == 0 && !slices.Contains(before, command.Name)
}
