package shell

import (
	"slices"
	"strings"
)

// formatter describes a program that rewrites the source files in its arguments.
type formatter struct {
	verbs  string // subcommands that rewrite files
	when   string // options that make it rewrite files; with neither verbs nor when, it always does
	unless string // options with which it only reports
	names  string // the files that it rewrites in a directory; empty means all
	always bool   // without operands, it rewrites the current directory
}

const (
	scriptNames     = "*.js *.jsx *.mjs *.cjs *.ts *.tsx *.mts *.cts *.vue *.svelte"
	webNames        = scriptNames + " *.json *.css *.scss *.less *.html *.md *.mdx *.yaml *.yml *.graphql"
	formatterValued = "--config --ignore-path --ext --select --ignore --exclude --line-length --parser --plugin --rule --edition --package -local --manifest-path"
)

var formatters = map[string]formatter{
	"gofmt goimports gofumpt golines": {when: "-w", names: "*.go"},
	"go":                              {verbs: "fmt fix", unless: "-n -diff", names: "*.go", always: true},
	"golangci-lint":                   {verbs: "fmt", when: "--fix", names: "*.go", always: true},
	"prettier":                        {when: "-w --write", names: webNames},
	"eslint oxlint standard":          {when: "--fix", names: scriptNames, always: true},
	"stylelint markdownlint":          {when: "--fix", names: "*.css *.scss *.less *.md"},
	"biome":                           {when: "--write --apply --fix", names: webNames, always: true},
	"deno dprint":                     {verbs: "fmt", unless: "--check", names: webNames, always: true},
	"black isort":                     {unless: "--check --check-only --diff -c", names: "*.py *.pyi"},
	"ruff":                            {verbs: "format", when: "--fix", unless: "--check --diff", names: "*.py *.pyi", always: true},
	"autopep8 yapf autoflake":         {when: "-i --in-place", names: "*.py"},
	"rustfmt":                         {unless: "--check", names: "*.rs"},
	"cargo":                           {verbs: "fmt fix", when: "--fix", unless: "--check", names: "*.rs", always: true},
	"clang-format swift-format":       {when: "-i --in-place", unless: "-n --dry-run"},
	"shfmt":                           {when: "-w --write", names: "*.sh *.bash"},
	"rubocop":                         {when: "-a -A --autocorrect --autocorrect-all --auto-correct", names: "*.rb", always: true},
	"terraform tofu":                  {verbs: "fmt", unless: "-check -write", names: "*.tf *.tfvars", always: true},
	"dart mix dotnet":                 {verbs: "format", unless: "--check-formatted --verify-no-changes", names: "*.dart *.ex *.exs *.cs", always: true},
	"zig":                             {verbs: "fmt", unless: "--check", names: "*.zig"},
	"stylua":                          {unless: "--check -c", names: "*.lua"},
}

func (t *targets) format(c *command) {
	f, ok := lookup(formatters, c.name)
	if !ok {
		return
	}
	a := parseArgs(c.args, formatterValued)
	if a.has(f.unless) || slices.ContainsFunc(c.args, func(w word) bool { return has(f.unless, w.text) }) ||
		f.verbs+f.when != "" && !has(f.verbs, a.first()) && !a.has(f.when) {
		return
	}
	files := a.operands
	if has(f.verbs+" check format lint run clippy", a.first()) {
		files = a.after(1)
	}
	if c.name == "cargo" || len(files) == 0 && f.always {
		files = []word{{text: "."}}
	}
	for _, file := range files {
		file.text = strings.TrimSuffix(file.text, "...")
		file.glob = strings.ContainsAny(file.text, "*?") // formatters expand quoted wildcards themselves
		if open := strings.Index(file.text, "{"); open >= 0 && file.glob {
			file.text = file.text[:open] + "*"
		}
		w := file.write(t.dir, t.by)
		if !w.Tree && isDir(w.Path) {
			w.Tree, w.Names = true, strings.Fields(f.names)
		}
		t.list = append(t.list, w)
	}
}
