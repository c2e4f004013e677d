package shell

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// output is the part of a command's standard output that can be derived from the line.
type output struct {
	parts   []string
	files   []word // the output lists these files
	source  string // the output is the content of this file
	unknown bool   // parts is incomplete
}

func textOutput(w word) output { return output{parts: []string{w.text}, unknown: w.unknown} }

func (o output) text() string { return strings.Join(o.parts, "") }

func (o output) size() int {
	n := size(o.files)
	for _, p := range o.parts {
		n += len(p) + 1
	}
	return n
}

// words returns the value of a command substitution.
func (o output) words() []word {
	if len(o.files) > 0 {
		return o.files
	}
	text := strings.TrimRight(o.text(), "\n")
	if o.unknown && text == "" {
		text = "$_"
	}
	return []word{{text: text, unknown: o.unknown}}
}

// fileContent returns the content of a file if the line has written it, and otherwise its name.
func (w *walker) fileContent(name word) output {
	path := w.resolve(name)
	if content, ok := w.script.created[path]; ok {
		return content
	}
	return output{unknown: true, source: path}
}

const grepValued = "-e -f -g -t -m -A -B -C --regexp --file --glob --type --include --exclude --exclude-dir --max-count"

// outputOf predicts the output of the commands that commonly feed a shell, a database client or xargs.
func (w *walker) outputOf(c *command) output {
	a := parseArgs(c.args, "")
	switch c.name {
	case "echo":
		all := joinWords(leadingArgs(c.args, "").operands)
		if all.glob {
			return output{files: a.operands, parts: []string{all.text + "\n"}}
		}
		all.text = controlEscapes.Replace(all.text) + "\n"
		return textOutput(all)
	case "printf":
		return w.printf(c.args)
	case "cat":
		if len(a.operands) == 0 || a.first() == "-" {
			return c.stdin
		}
		return w.fileContent(a.operands[0])
	case "tee", "sort", "uniq", "head", "tail", "tr", "envsubst":
		return c.stdin
	case "pwd":
		return textOutput(word{text: w.dir})
	case "which":
		return textOutput(word{text: a.first()})
	case "mktemp":
		return textOutput(word{text: filepath.Join(os.TempDir(), "tmp.XXXXXXXXXX")})
	case "ls":
		if !slices.ContainsFunc(a.operands, func(w word) bool { return w.glob }) {
			return output{unknown: true, files: trees(a.operands, nil)}
		}
		return output{unknown: true, files: a.operands}
	case "grep", "egrep", "rg", "ag":
		if a = parseArgs(c.args, grepValued); !a.has("-l -L --files-with-matches --files") {
			return c.stdin
		}
		if !a.has("-e -f --regexp --file --files") {
			a.operands = a.after(1)
		}
		return output{unknown: true, files: trees(a.operands, namePatterns(a.values("--include -g --glob")))}
	case "git":
		return w.gitOutput(c)
	}
	return output{unknown: true}
}

func (w *walker) gitOutput(c *command) output {
	switch name, dir, args := gitCommand(c); {
	case name == "rev-parse" && slices.Contains(texts(args), "--show-toplevel"):
		return textOutput(word{text: repositoryRoot(dir)})
	case name == "ls-files":
		operands := parseArgs(args, "").operands
		if len(operands) > 0 && !slices.ContainsFunc(operands, func(w word) bool { return !strings.HasPrefix(w.text, "*") }) {
			return output{unknown: true, files: trees(nil, namePatterns(operands))}
		}
		return output{unknown: true, files: trees(operands, nil)}
	case name == "grep" || name == "diff" && slices.Contains(texts(args), "--name-only"):
		return output{unknown: true, files: trees(nil, nil)}
	}
	return output{unknown: true}
}

// repositoryRoot returns the top level of the working tree that contains dir, or else dir.
func repositoryRoot(dir string) string {
	const maxPathBytes = 4096
	for root := dir; root != filepath.Dir(root) && len(root) < maxPathBytes; root = filepath.Dir(root) {
		if _, err := os.Lstat(filepath.Join(root, ".git")); err == nil {
			return root
		}
	}
	return dir
}

// namePatterns returns patterns for file names, or nil if one of them is more than that.
func namePatterns(patterns []word) []string {
	if slices.ContainsFunc(patterns, func(w word) bool { return w.unknown || strings.ContainsAny(w.text, "/!{") }) {
		return nil
	}
	return texts(patterns)
}

// trees returns words that stand for the files below dirs, by default the current directory.
func trees(dirs []word, names []string) (list []word) {
	if len(dirs) == 0 {
		dirs = []word{{text: "."}}
	}
	for _, d := range dirs {
		if !d.tree {
			d.tree, d.names = true, names
		}
		list = append(list, d)
	}
	return list
}

func (w *walker) printf(args []word) output {
	if len(args) == 0 {
		return output{}
	}
	out := output{unknown: joinWords(args).unknown}
	pieces := strings.Split(controlEscapes.Replace(args[0].text), "%s")
	for rest := args[1:]; w.spend(len(args[0].text)); {
		for i, piece := range pieces {
			if out.parts = append(out.parts, piece); i < len(pieces)-1 && len(rest) > 0 {
				out.parts, rest = append(out.parts, rest[0].text), rest[1:]
			}
		}
		if len(rest) == 0 || len(pieces) == 1 {
			break
		}
	}
	return out
}
