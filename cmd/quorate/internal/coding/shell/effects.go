package shell

import (
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/node/api/cmdpattern"
)

// Effect is a command that acts outside the working tree.
type Effect struct {
	Verb    string `json:"verb"`
	Command string `json:"command"` // for display; a long command is truncated
	Dir     string `json:"dir"`     // where it acts, after options such as make -C
	Pattern string `json:"pattern,omitempty"`
	// Files are the local scripts and SQL files that the command names. They may not exist.
	Files []string `json:"files,omitempty"`
	// Repositories are the working trees, other than that of Dir, in which the command names a path.
	Repositories []string `json:"repositories,omitempty"`
	// Statement has the words of the first database statement that matched.
	Statement string `json:"statement,omitempty"`
	// Unknown means that the line could not be analysed, so it may have this effect.
	Unknown bool `json:"unknown,omitempty"`
	// Repeats means that the command may run several times, as in a loop.
	Repeats bool `json:"repeats,omitempty"`
	// Success means that exit status 0 of the line proves that the command ran and exited with 0.
	Success bool `json:"success_observable"`
	// Failure means that nothing runs after the command, so another exit status proves that it failed or did not start.
	Failure bool `json:"failure_observable"`
}

// Effects returns the effects of the line in order, by the built-in patterns and the extra ones. If the line has an
// error, it adds an unknown effect for every other verb.
func (s *Script) Effects(extra ...cmdpattern.Pattern) (list []Effect) {
	patterns, files := slices.Concat(extra, builtin), &sqlFiles{created: s.created, left: MaxFileBytes}
	verbs := map[*command][]string{} // the verbs of a command and its wrappers that are reported or exempt; "" means all
	found := effectList{variants: map[variantEffect][]int{}}
	for _, c := range s.commands {
		form, settled := c.form(), slices.Clip(verbs[c.parent])
		sql := sync.OnceValue(func() *sqlInput { return c.sql(files) })
		form.Statements = func() [][]string { return sql().statements }
		for _, p := range extra {
			if p.Exempt && p.Matches(form) {
				settled = append(settled, p.Verb)
			}
		}
		harmless := harmlessOption(form)
		for i, p := range patterns {
			if i == len(extra) {
				form = c.withoutChecks(form)
			}
			if p.Exempt || slices.Contains(settled, p.Verb) || slices.Contains(settled, "") ||
				harmless != "" && !has(strings.ReplaceAll(p.Match, "|", " "), harmless) || !p.Matches(form) {
				continue
			}
			settled = append(settled, p.Verb)
			dir := c.actsIn()
			e := Effect{Verb: p.Verb, Command: c.String(), Dir: dir, Pattern: p.String(), Repeats: c.repeats, Files: c.scripts(dir),
				Repositories: c.otherRepositories(dir), Success: c.success && s.Err == nil, Failure: c.failure && s.Err == nil}
			if strings.TrimSpace(p.SQL) != "" {
				e.Files, e.Statement = append(e.Files, sql().files...), sql().firstMatch(p, *form)
			}
			if found.add(e, c.variant); i >= len(extra) {
				break // the built-in patterns are ordered, and the first one decides
			}
		}
		verbs[c] = settled
	}
	list = found.finish()
	if s.Err == nil {
		return list
	}
	for _, p := range patterns {
		if !p.Exempt && !slices.ContainsFunc(list, func(e Effect) bool { return e.Verb == p.Verb }) {
			list = append(list, Effect{Verb: p.Verb, Command: (&command{path: s.line}).String(), Dir: s.dir, Unknown: true})
		}
	}
	return list
}

// effectList collects effects. It merges those that one command has with different values of its variables.
type effectList struct {
	list     []Effect
	variants map[variantEffect][]int // the index in list, once for each pass that has the effect
}

type variantEffect struct {
	variant
	verb, dir string
}

func (l *effectList) add(e Effect, v variant) {
	key := variantEffect{v, e.Verb, e.Dir}
	if passes := l.variants[key]; len(passes) > 0 {
		first := &l.list[passes[0]]
		first.Files, first.Repositories = append(first.Files, e.Files...), append(first.Repositories, e.Repositories...)
		first.Success, l.variants[key] = first.Success && e.Success, append(passes, passes[0])
		return
	}
	if v.of != nil {
		l.variants[key] = []int{len(l.list)}
	}
	l.list = append(l.list, e)
}

func (l *effectList) finish() []Effect {
	for key, passes := range l.variants {
		if len(passes) < key.of.passes { // with other values, the line succeeds without this effect
			l.list[passes[0]].Success = false
		}
	}
	return l.list
}

// form returns the command as patterns see it.
func (c *command) form() *cmdpattern.Command {
	valued, _ := lookup(valuedOptions, c.name)
	form := &cmdpattern.Command{Program: c.name, Path: c.path, Env: c.env}
	for i := 0; i < len(c.args); i++ {
		switch arg := c.args[i].text; {
		case !strings.HasPrefix(arg, "-") || valued == "":
			form.Args = append(form.Args, arg)
		case i+1 < len(c.args) && (has(valued, arg) || has("make gmake", c.name) && has("-j -l --jobs", arg) && strings.Trim(c.args[i+1].text, "0123456789") == ""):
			i++
			form.Args = append(form.Args, arg+"="+c.args[i].text)
		case len(arg) > 2 && has(valued, arg[:2]):
			form.Args = append(form.Args, arg[:2]+"="+strings.TrimPrefix(arg[2:], "="))
		default:
			form.Args = append(form.Args, arg)
		}
	}
	return form
}

// harmlessOption returns the option with which a command only prints its help or simulates its work, or "".
func harmlessOption(c *cmdpattern.Command) (found string) {
	args := c.Args
	dashes := slices.Index(args, "--")
	if c.Program == "npm" && slices.ContainsFunc(args, func(a string) bool { return a == "run" || a == "run-script" }) {
		if dashes < 0 && !slices.Contains(args, "--help") {
			return "" // npm keeps the options before --, and runs the script without them
		}
	} else if dashes >= 0 && !has("pnpm yarn bun", c.Program) {
		args = args[:dashes]
	}
	for i, arg := range args {
		switch name, value, _ := strings.Cut(arg, "="); {
		case arg == "--help" || arg == "-help" || i == len(args)-1 && (arg == "-h" || arg == "help" && i == 0 || arg == "--version"):
			return arg
		case has("--dry-run --dryrun --dryRun -dry-run", name):
			if found = name; has("false none 0 no", value) || i+1 < len(args) && args[i+1] == "false" {
				found = ""
			}
		case arg == "--no-dry-run":
			found = ""
		}
	}
	return found
}

// humanOnly lists the quorate commands that approve work, hand out access or change the rules that bind agents.
var humanOnly = []string{
	"token", "credential", "task approve", "task reject", "task resolve", "task judge", "task answer", "crew reply", "crew accept", "crew close",
	"compliance put", "compliance bind", "compliance remove", "gate put", "gate remove", "budget set", "budget remove", "budget adjust", "budget correct",
	"apply", "connect", "disconnect", "login", "fleet put", "fleet close", "fleet remove", "webhook allow", "node add", "cluster rotate-key",
	"site add", "site replace", "site rotate",
}

// HumanOnly returns the first quorate command of the line that agents must not run, or "".
func (s *Script) HumanOnly() string {
	var forms []*cmdpattern.Command
	for _, c := range s.commands {
		// Any program may run its arguments, so only those that are known not to are skipped.
		at := slices.IndexFunc(c.args, func(a word) bool { return programName(a) == "quorate" })
		if c.name == "quorate" {
			forms = append(forms, c.form())
		} else if at >= 0 && !c.wraps && !has(readers, c.name) && !has("git gh go", c.name) && !c.writesOnlyNamedFiles() {
			forms = append(forms, (&command{name: "quorate", args: c.args[at+1:]}).form())
		}
	}
	if s.Err != nil {
		const maxWords = 16
		words := strings.FieldsFunc(s.line, func(r rune) bool { return strings.ContainsRune(" \t\r\n;&|()`'\"", r) })
		for i, w := range words {
			if strings.HasSuffix(w, "quorate") {
				forms = append(forms, &cmdpattern.Command{Program: "quorate", Args: words[i+1 : min(i+maxWords, len(words))]})
			}
		}
	}
	for _, form := range forms {
		harmless := harmlessOption(form)
		for _, name := range humanOnly {
			simulated := harmless == "--dry-run" && has("apply connect disconnect", name)
			if !simulated && (s.Err != nil || !has("--help -h", harmless)) && (cmdpattern.Pattern{Match: "quorate " + name}).Matches(form) {
				return "quorate " + name
			}
		}
	}
	return ""
}
