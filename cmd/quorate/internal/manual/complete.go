package manual

import (
	_ "embed" // the shells' scripts
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

var (
	//go:embed complete.bash
	bash string
	//go:embed complete.zsh
	zsh string
	//go:embed complete.fish
	fish string
)

// Script returns the completion script for a shell. The script calls `quorate complete` for every
// completion, so it stays valid after upgrades.
func Script(shell string) string {
	return map[string]string{"bash": bash, "zsh": zsh, "fish": fish}[shell]
}

// word is a completion candidate.
type word struct{ text, help string }

// answer is a completion result. If its files field is "files" or "dirs", the shell completes paths itself.
type answer struct {
	words []word
	files string
}

// Complete writes the candidates for the last word, one per line with its help text. A line
// ":files" or ":dirs" tells the shell to complete paths.
func Complete(w io.Writer, app *kong.Node, typed []string) error {
	a := next(app, typed)
	var b strings.Builder
	for _, x := range a.words {
		b.WriteString(x.text + "\t" + firstSentence(x.help) + "\n")
	}
	if a.files != "" {
		b.WriteString(":" + a.files + "\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// line is the parser state of a partial command line.
type line struct {
	at    *kong.Node
	args  int        // number of positional arguments seen
	value *kong.Flag // flag that expects a value next
	given []string   // flags seen
	plain bool       // "--" was seen, so no flags follow
}

// next returns the completions for the last word that the user has typed.
func next(app *kong.Node, typed []string) answer {
	if len(typed) == 0 {
		typed = []string{""}
	}
	l, last := line{at: app}, typed[len(typed)-1]
	for _, w := range typed[:len(typed)-1] {
		if !l.read(w) {
			return answer{}
		}
	}
	name, value, equals := strings.Cut(last, "=")
	switch {
	case l.value != nil && last == "=": // bash splits --flag=value into three words
		return values(l.value.Value, "", "")
	case l.value != nil:
		return values(l.value.Value, "", last)
	case !l.plain && equals && strings.HasPrefix(name, "--"):
		if f := l.flag(name); f != nil {
			return values(f.Value, name+"=", value)
		}
		return answer{}
	case !l.plain && strings.HasPrefix(last, "-"):
		return l.flags(last)
	}
	return l.words(last)
}

// read consumes one word. It returns false for an unknown subcommand.
func (l *line) read(w string) bool {
	switch {
	case l.value != nil:
		if w != "=" {
			l.value = nil
		}
	case l.plain:
		l.args++
	case w == "--":
		l.plain = true
	case len(w) > 1 && w[0] == '-':
		name, _, equals := strings.Cut(w, "=")
		if f := l.flag(name); f != nil {
			if l.given = append(l.given, f.Name); !f.IsBool() && !f.IsCounter() && !equals {
				l.value = f
			}
		}
	case len(l.at.Children) > 0:
		i := slices.IndexFunc(l.at.Children, func(c *kong.Node) bool { return c.Name == w || slices.Contains(c.Aliases, w) })
		if i < 0 {
			return false
		}
		l.at = l.at.Children[i]
	default:
		l.args++
		if i := min(l.args, len(l.at.Positional)) - 1; i >= 0 && l.at.Positional[i].PassthroughMode != kong.PassThroughModeNone {
			l.plain = true
		}
	}
	return true
}

// flag looks up a flag by its long or short name.
func (l *line) flag(typed string) *kong.Flag {
	for _, group := range l.at.AllFlags(false) {
		for _, f := range group {
			if typed == "--"+f.Name || f.Short != 0 && typed == "-"+string(f.Short) {
				return f
			}
		}
	}
	return nil
}

// flags returns the flags that start with prefix, except non-repeatable flags already given.
func (l *line) flags(prefix string) (a answer) {
	groups := l.at.AllFlags(true)
	slices.Reverse(groups) // list the command's own flags first
	for _, group := range groups {
		for _, f := range group {
			again := !slices.Contains(l.given, f.Name) || f.IsCumulative()
			if again && strings.HasPrefix("--"+f.Name, prefix) {
				a.words = append(a.words, word{"--" + f.Name, f.Help})
			}
		}
	}
	return a
}

// words returns the matching subcommands or values for the next argument.
func (l *line) words(prefix string) (a answer) {
	for _, c := range l.at.Children {
		if !c.Hidden && strings.HasPrefix(c.Name, prefix) {
			a.words = append(a.words, word{c.Name, c.Help})
		}
	}
	args := l.at.Positional
	switch {
	case len(args) == 0:
		return a
	case l.args < len(args):
		return values(args[l.args], "", prefix)
	case args[len(args)-1].IsCumulative():
		return values(args[len(args)-1], "", prefix)
	}
	return a
}

// values returns the completions for a flag or argument value. The string before is prepended to each one.
func values(v *kong.Value, before, prefix string) (a answer) {
	if v.Enum != "" {
		for _, x := range v.EnumSlice() {
			if strings.HasPrefix(x, prefix) {
				a.words = append(a.words, word{before + x, ""})
			}
		}
		return a
	}
	hint := v.Name
	if v.Flag != nil {
		hint = v.Flag.PlaceHolder
	}
	switch hint = strings.ToUpper(hint); {
	case strings.Contains(hint, "DIR"):
		a.files = "dirs"
	case strings.Contains(hint, "FILE"), strings.Contains(hint, "PATH"), strings.Contains(hint, "COMMAND"), v.Tag.Type == "path", v.Tag.Type == "existingfile":
		a.files = "files"
	}
	return a
}

// firstSentence shortens help text to its first sentence.
func firstSentence(help string) string {
	head, _, _ := strings.Cut(strings.Join(strings.Fields(help), " "), ". ")
	head, _, _ = strings.Cut(head, "; default")
	return strings.TrimSuffix(head, ".")
}
