package coding

import (
	"path/filepath"
	"slices"
	"strings"
)

// splitCommands splits a shell line into simple commands, each a list of unquoted words. It handles only
// common syntax and is not a security boundary: a command can be hidden from it.
func splitCommands(line string) (list [][]string) {
	var words []string
	var word strings.Builder
	open := false // inside a word
	end := func() {
		if open {
			words = append(words, word.String())
		}
		word.Reset()
		open = false
	}
	next := func() {
		if end(); len(words) > 0 {
			list = append(list, words)
		}
		words = nil
	}
	for i := 0; i < len(line); i++ {
		switch c := line[i]; c {
		case '\'', '"':
			open = true
			for i++; i < len(line) && line[i] != c; i++ {
				if c == '"' && line[i] == '\\' && i+1 < len(line) {
					i++
				}
				word.WriteByte(line[i])
			}
		case '\\':
			if i++; i < len(line) && line[i] != '\n' {
				word.WriteByte(line[i])
				open = true
			}
		case ' ', '\t':
			end()
		case ';', '&', '|', '\n', '(', ')', '`':
			next()
		default:
			word.WriteByte(c)
			open = true
		}
	}
	next()
	for _, words := range list {
		for i, w := range words {
			if i > 0 && strings.ContainsAny(w, " ;") && (words[0] == "eval" || strings.HasPrefix(words[i-1], "-") && strings.HasSuffix(words[i-1], "c")) {
				list = append(list, splitCommands(w)...) // sh -c "…"
			}
		}
	}
	return list
}

// argsAfter finds program in words and returns the non-flag arguments that follow it.
func argsAfter(words []string, program string) (rest []string, ok bool) {
	at := slices.IndexFunc(words, func(w string) bool { return filepath.Base(w) == program })
	if at < 0 {
		return nil, false
	}
	for _, w := range words[at+1:] {
		if !strings.HasPrefix(w, "-") {
			rest = append(rest, w)
		}
	}
	return rest, true
}

// HumanOnlyCommand returns the first quorate command in a shell line that agents must not run. It returns
// "" if there is none.
func HumanOnlyCommand(line string) string {
	if !strings.Contains(line, "quorate") {
		return ""
	}
	for _, words := range splitCommands(line) {
		rest, ok := argsAfter(words, "quorate")
		if !ok {
			continue
		}
		for i, w := range rest[:min(len(rest), 3)] { // a --config value may come first
			switch {
			case w == "token" || w == "credential":
				return "quorate " + w
			case w == "task" && i+1 < len(rest) && slices.Contains([]string{"approve", "reject", "resolve"}, rest[i+1]):
				return "quorate task " + rest[i+1]
			}
		}
	}
	return ""
}

// effects lists the programs and subcommands that have external side effects.
var effects = []struct{ action, program, words string }{
	{"publish", "npm", "publish"}, {"publish", "pnpm", "publish"}, {"publish", "yarn", "publish"}, {"publish", "cargo", "publish"},
	{"publish", "twine", "upload"}, {"publish", "gem", "push"}, {"publish", "docker", "push"}, {"publish", "podman", "push"},
	{"publish", "gh", "release"}, {"publish", "goreleaser", "release"},
	{"deploy", "kubectl", "apply delete rollout scale"}, {"deploy", "helm", "install upgrade uninstall rollback"},
	{"deploy", "terraform", "apply destroy"}, {"deploy", "tofu", "apply destroy"}, {"deploy", "pulumi", "up destroy"},
	{"drop", "dropdb", ""},
}

// Effect classifies a shell line's side effect as deploy, publish, drop or force-push. It returns
// "" if it recognizes none.
func Effect(line string) string {
	for _, words := range splitCommands(line) {
		for _, x := range effects {
			rest, ok := argsAfter(words, x.program)
			if ok && (x.words == "" || len(rest) > 0 && slices.Contains(strings.Fields(x.words), rest[0])) {
				return x.action
			}
		}
		if rest, ok := argsAfter(words, "git"); ok && slices.Contains(rest, "push") && slices.ContainsFunc(words, func(w string) bool {
			return w == "-f" || strings.HasPrefix(w, "--force") || strings.HasPrefix(w, "+") || w == "--mirror" || w == "--delete"
		}) {
			return "force-push"
		}
		for i, w := range words[:min(len(words), 4)] { // make deploy, npm run deploy, ./deploy.sh
			if name := filepath.Base(w); strings.HasPrefix(name, "deploy") && (i == 0 || !strings.Contains(w, "/") && !strings.Contains(w, ".")) && !reads[filepath.Base(words[0])] {
				return "deploy"
			}
		}
		for _, w := range words[1:] {
			sql := strings.ToUpper(strings.Join(strings.Fields(w), " "))
			if !reads[filepath.Base(words[0])] && (strings.Contains(sql, "DROP TABLE") || strings.Contains(sql, "DROP DATABASE") || strings.Contains(sql, "DROP SCHEMA") || strings.HasPrefix(sql, "TRUNCATE ")) {
				return "drop"
			}
		}
	}
	return ""
}

// reads lists programs that never execute their arguments as deploy or SQL commands.
var reads = map[string]bool{"grep": true, "rg": true, "cat": true, "ls": true, "echo": true, "git": true, "cd": true, "find": true, "sed": true, "head": true, "tail": true, "less": true, "mkdir": true, "vim": true, "code": true, "gofmt": true}
