package shell

import (
	"slices"
	"strings"
)

// has reports whether a list of names, separated by spaces, contains name.
func has(list, name string) bool {
	for item := range strings.FieldsSeq(list) {
		if item == name {
			return true
		}
	}
	return false
}

// arguments are the arguments of a command, split as getopt would.
type arguments struct {
	options  []option
	operands []word
	dashes   int // the number of operands before --, or -1
}

type option struct {
	name  string
	value word
}

// parseArgs splits args. The options in valued take a value.
func parseArgs(args []word, valued string) arguments { return splitArgs(args, valued, false) }

// leadingArgs is like parseArgs, but the first operand ends the options.
func leadingArgs(args []word, valued string) arguments { return splitArgs(args, valued, true) }

func splitArgs(args []word, valued string, leading bool) arguments {
	a := arguments{dashes: -1}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		name, value, joined := strings.Cut(arg.text, "=")
		switch {
		case arg.text == "--":
			a.dashes, a.operands = len(a.operands), append(a.operands, args[i+1:]...)
			return a
		case len(name) < 2 || name[0] != '-':
			if leading {
				a.operands = args[i:]
				return a
			}
			a.operands = append(a.operands, arg)
			continue
		case name[1] != '-' && !has(valued, name): // a group of letters, of which the last may take a value
			name, value, joined = a.addLetters(arg.text, valued)
		}
		if arg.text = value; !joined && has(valued, name) && i+1 < len(args) {
			i++
			arg = args[i]
		}
		a.options = append(a.options, option{name, arg})
	}
	return a
}

// addLetters adds all options of a group such as -rf except the last, which it returns.
func (a *arguments) addLetters(group, valued string) (name, value string, joined bool) {
	const maxLetters = 16
	for i := 1; ; i++ {
		if name = "-" + group[i:i+1]; has(valued, name) || i == len(group)-1 || i == maxLetters {
			return name, group[i+1:], i < len(group)-1
		}
		a.options = append(a.options, option{name: name})
	}
}

// has reports whether one of the options in names is set.
func (a arguments) has(names string) bool {
	return slices.ContainsFunc(a.options, func(o option) bool { return has(names, o.name) && o.value.text != "false" })
}

// values returns the values of the options in names.
func (a arguments) values(names string) (list []word) {
	for _, o := range a.options {
		if has(names, o.name) {
			list = append(list, o.value)
		}
	}
	return list
}

// first returns the first operand, or "".
func (a arguments) first() string {
	if len(a.operands) == 0 {
		return ""
	}
	return a.operands[0].text
}

// after returns the operands that follow the first n.
func (a arguments) after(n int) []word { return a.operands[min(n, len(a.operands)):] }

// lookup returns the entry of a table whose key lists name.
func lookup[T any](table map[string]T, name string) (entry T, ok bool) {
	for names, entry := range table {
		if strings.Contains(names, name) && has(names, name) {
			return entry, true
		}
	}
	return entry, false
}
