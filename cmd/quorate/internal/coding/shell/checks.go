package shell

import (
	"path"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/cmdpattern"
)

// withoutChecks returns the command as the built-in patterns see it. A script or target that only inspects a
// deployment, such as deploy-status, gets a neutral name.
func (c *command) withoutChecks(form *cmdpattern.Command) *cmdpattern.Command {
	masked := *form
	masked.Args = slices.Clone(form.Args)
	for i, arg := range masked.Args {
		if isCheck(arg) {
			masked.Args[i] = "_"
		}
	}
	words := nameWords(strings.TrimSuffix(c.name, ".sh"))
	settings := c.parent != nil && has("source .", c.parent.name) && len(words) == 2 && has("env vars config", words[1])
	if settings || isCheck(c.name) {
		masked.Program = "_" + path.Ext(c.name)
	}
	return &masked
}

func nameWords(name string) []string {
	return strings.FieldsFunc(name, func(r rune) bool { return strings.ContainsRune("-_:.", r) })
}

// isCheck reports whether a name stands for a check, a dry run or a test of an effect. Any further word may name a
// service or another step, as in deploy-status-page and check-and-deploy.
func isCheck(name string) bool {
	const effects, checks = "deploy publish release", "check checks lint status plan diff validate verify help logs"
	if name = strings.ToLower(name); strings.HasPrefix(name, "-") || strings.ContainsAny(name, "=/") {
		return false
	}
	ext := path.Ext(name)
	if has(".sh .bash .ps1 .py .js .mjs .cjs .ts .rb .yml .yaml", ext) {
		name = strings.TrimSuffix(name, ext)
	}
	words := nameWords(strings.NewReplacer("dry-run", "dry", "dry_run", "dry", "dryrun", "dry").Replace(name))
	n := len(words)
	switch {
	case n < 2 || !slices.ContainsFunc(words, func(w string) bool { return has(effects, w) }),
		slices.ContainsFunc(words, func(w string) bool { return has("and then no non not skip without", w) }):
		return false
	case words[0] == "dry" || words[n-1] == "dry":
		return true
	case has(".py .js .mjs .cjs .ts .rb", ext) && (strings.HasPrefix(name, "test_") || has("test spec", words[n-1]) && !strings.HasSuffix(name, "-test")):
		return true // a file of unit tests
	}
	return n == 2 && (has(checks+" test", words[0]) || has(checks, words[1]) || words[0] == "release" && words[1] == "notes")
}
