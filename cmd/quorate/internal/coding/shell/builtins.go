package shell

import (
	"path/filepath"
	"slices"
	"strings"
)

// builtin applies a command that changes the shell's state. It returns false for all other commands.
func (w *walker) builtin(c *command) bool {
	switch c.name {
	case "cd", "pushd":
		operands := parseArgs(c.args, "").operands
		if c.name == "pushd" {
			w.pushed = append(slices.Clip(w.pushed), w.dir)
		}
		if len(operands) == 0 {
			operands = []word{joinWords(w.variable("HOME", c.flow))}
		} else if operands[0].text == "-" {
			operands = []word{{text: w.previous}}
		}
		w.previous = w.dir
		w.chdir(operands[0])
	case "popd":
		if n := len(w.pushed) - 1; n >= 0 {
			w.dir, w.pushed = w.pushed[n], w.pushed[:n]
		}
	case "set":
		w.setOptions(c.args)
	case "unset":
		for _, name := range parseArgs(c.args, "-f").operands {
			w.setVar(name.text, word{})
		}
	case "shift":
		w.params = w.params[min(1, len(w.params)):]
	case "exit", "return":
		w.mayExit = w.mayExit || len(c.args) != 1 || !isFailure(c.args[0].text)
	case "read":
		for _, name := range parseArgs(c.args, "-d -n -p -t -u").operands {
			value := word{text: "$" + name.text, unknown: true}
			if files := c.stdin.files; len(files) == 1 {
				value = files[0]
			}
			w.setVar(name.text, value)
		}
	default:
		return false
	}
	return true
}

// chdir changes the directory. An unknown directory is assumed to be the current one, which protects its files.
func (w *walker) chdir(to word) {
	if dir := w.resolve(to); dir != "" && w.spend(len(dir)) {
		w.dir = dir
	}
}

// resolve returns the absolute path that a word names, or "" if it is unknown.
func (w *walker) resolve(p word) string {
	if p.unknown {
		return ""
	}
	return absolute(w.dir, p.text)
}

func absolute(dir, p string) string {
	if filepath.IsAbs(p) || strings.HasPrefix(p, "/") {
		return filepath.Clean(p)
	}
	return filepath.Join(dir, p)
}

func (w *walker) setOptions(args []word) {
	for i, a := range args {
		on := strings.HasPrefix(a.text, "-")
		switch {
		case a.text == "--":
			w.params = args[i+1:]
			return
		case i > 0 && a.text == "pipefail":
			w.pipefail = strings.HasPrefix(args[i-1].text, "-")
		case i > 0 && a.text == "errexit":
			w.errexit = strings.HasPrefix(args[i-1].text, "-")
		case (on || strings.HasPrefix(a.text, "+")) && !strings.HasPrefix(a.text, "--") && strings.Contains(a.text, "e"):
			w.errexit = on
		}
	}
}
