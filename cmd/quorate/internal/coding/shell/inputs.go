package shell

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/cmdpattern"
)

// dirOptions lists the options that select the directory on which a program acts.
var dirOptions = map[string]string{
	"make gmake poetry uv hatch":        "-C --directory",
	"npm pnpm yarn bun":                 "-C --prefix --dir --cwd",
	"just task":                         "-d --working-directory --dir",
	"terraform tofu terragrunt":         "-chdir --working-dir",
	"gradle gradlew":                    "-p --project-dir",
	"vercel vc wrangler turbo supabase": "--cwd --workdir",
	"pulumi":                            "-C --cwd",
}

// actsIn returns the directory on which the command acts.
func (c *command) actsIn() string {
	dir := c.dir
	if c.remote {
		return dir
	}
	if c.name == "git" {
		_, dir, _ = gitCommand(c)
		return dir
	}
	options, ok := lookup(dirOptions, c.name)
	if !ok {
		return dir
	}
	valued, _ := lookup(valuedOptions, c.name)
	for _, d := range parseArgs(c.args, options+" "+valued).values(options) {
		if !d.unknown {
			dir = absolute(dir, d.text)
		}
	}
	return dir
}

// otherRepositories returns the working trees, other than that of dir, that contain the program or a path in its
// arguments or environment.
func (c *command) otherRepositories(dir string) (roots []string) {
	if c.remote {
		return nil
	}
	own := repositoryRoot(dir)
	for _, text := range slices.Concat([]string{c.path}, texts(c.args), c.env) {
		if _, value, ok := strings.Cut(text, "="); ok {
			text = value
		}
		if !strings.Contains(text, "/") && text != ".." {
			continue
		}
		path := absolute(c.dir, text)
		if !exists(path) || path == dir {
			continue
		}
		if root := repositoryRoot(path); root != own && exists(filepath.Join(root, ".git")) && !slices.Contains(roots, root) {
			roots = append(roots, root)
		}
	}
	return roots
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// scripts returns the local files that the command names as its program or its makefile.
func (c *command) scripts(dir string) (paths []string) {
	if c.remote {
		return nil
	}
	if strings.Contains(c.path, "/") || c.parent != nil && strings.Contains(c.path, ".") { // as in python deploy.py
		paths = append(paths, absolute(c.dir, c.path))
	}
	if has("make gmake just", c.name) {
		const options = "-f --file --makefile --justfile"
		for _, name := range parseArgs(c.args, options+" -C").values(options) {
			paths = append(paths, absolute(dir, name.text))
		}
	}
	return paths
}

// sqlFiles reads the files that a line gives to database clients, up to MaxFileBytes in total.
type sqlFiles struct {
	created map[string]output
	left    int
}

// sqlInput is what a command receives as a database client.
type sqlInput struct {
	statements [][]string
	files      []string
}

// sqlInclude matches the commands of psql, sqlite3 and mysql that run a file.
var sqlInclude = regexp.MustCompile(`(?m)(?:^|;)[ \t]*(\\ir|\\include_relative|\\i|\\include|\.read|\\\.|source|SOURCE)[ \t]+['"]?([^\s;'"]+)`)

// addText adds statements, and the files that they include. from is the directory of the file that contains them.
func (in *sqlInput) addText(c *command, files *sqlFiles, text, from string) {
	in.statements = append(in.statements, cmdpattern.Statements(text)...)
	if c.remote {
		return
	}
	for _, m := range sqlInclude.FindAllStringSubmatch(text, MaxSQLFiles) {
		if m[1] == `\ir` || m[1] == `\include_relative` {
			in.addFile(c, files, absolute(from, m[2]))
		} else {
			in.addFile(c, files, absolute(c.dir, m[2]))
		}
	}
}

// MaxSQLFiles limits the files that are read for one command, including those that other files include.
const MaxSQLFiles = 1000

func (in *sqlInput) addFile(c *command, files *sqlFiles, path string) {
	if path == "" || len(in.files) == MaxSQLFiles || slices.Contains(in.files, path) {
		return
	}
	in.files = append(in.files, path)
	text := files.created[path].text()
	if text == "" {
		text = readRegular(path, int64(files.left))
	}
	text = text[:min(len(text), files.left)]
	files.left -= len(text)
	in.addText(c, files, strings.TrimPrefix(text, "\ufeff"), filepath.Dir(path))
}

// sql reads the standard input, every argument and the SQL files that they name as database statements.
func (c *command) sql(files *sqlFiles) *sqlInput {
	in := new(sqlInput)
	in.addText(c, files, c.stdin.text(), c.dir)
	in.addFile(c, files, c.stdin.source)
	for _, name := range parseArgs(c.args, "-f --file -i").values("-f --file -i") {
		if !c.remote && !name.unknown {
			in.addFile(c, files, absolute(c.dir, name.text))
		}
	}
	for _, a := range c.args {
		text := a.text
		if name, value, ok := strings.Cut(text, "="); ok && strings.HasPrefix(name, "--") && !strings.ContainsAny(name, " \n") {
			text = value
		} else if len(text) > 2 && has("-c -e -q -Q", text[:2]) {
			text = text[2:]
		} else if a.content != nil {
			text = a.content.text()
		}
		in.addText(c, files, text, c.dir)
	}
	return in
}

// firstMatch returns the words of the first statement with which a pattern matches the command.
func (in *sqlInput) firstMatch(p cmdpattern.Pattern, form cmdpattern.Command) string {
	low, high := 0, len(in.statements) // a binary search, because each test also reads the arguments
	for high-low > 1 {
		middle := (low + high) / 2
		if form.Statements = func() [][]string { return in.statements[low:middle] }; p.Matches(&form) {
			high = middle
		} else {
			low = middle
		}
	}
	return (&command{path: strings.Join(in.statements[low], " ")}).String()
}
