package shell

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// MaxGlobEntries limits the directory entries that are read to expand the wildcards of one line. Beyond it, a
// wildcard stands for its whole directory.
const MaxGlobEntries = 20_000

// Write is a file that a line writes or deletes.
type Write struct {
	Path    string   `json:"path"`             // absolute; symbolic links are not resolved
	Tree    bool     `json:"tree,omitempty"`   // also the files below Path
	Names   []string `json:"names,omitempty"`  // with Tree: only files with a name or directory that matches one of these patterns
	Delete  bool     `json:"delete,omitempty"` // the file is deleted or moved away
	Replace bool     `json:"-"`                // a symbolic link at Path is replaced, not followed
	Command string   `json:"command"`

	glob bool
}

// Covers reports whether the write affects the file with the given absolute path.
func (w Write) Covers(file string) bool {
	rest, ok := below(w.Path, file)
	if !ok || rest == "" || !w.Tree {
		return ok && rest == ""
	}
	return len(w.Names) == 0 || slices.ContainsFunc(strings.Split(rest, string(filepath.Separator)), func(name string) bool {
		return slices.ContainsFunc(w.Names, func(pattern string) bool { return matchName(pattern, name) })
	})
}

// below returns the path of file relative to dir, if it is dir or lies below it.
func below(dir, file string) (rest string, ok bool) {
	if file = filepath.Clean(file); file == dir {
		return "", true
	}
	return strings.CutPrefix(file, strings.TrimSuffix(dir, string(filepath.Separator))+string(filepath.Separator))
}

func matchName(pattern, name string) bool {
	ok, _ := filepath.Match(strings.ReplaceAll(pattern, "[!", "[^"), name)
	return ok || pattern == name
}

// write returns the write to the file that w names. Its path is empty if the name is unknown.
func (w word) write(dir, by string) Write {
	if w.unknown || w.text == "" {
		return Write{}
	}
	return Write{Path: absolute(dir, w.text), Tree: w.tree, Names: w.names, Command: by, glob: w.glob}
}

// Writes returns the local files that the line writes or deletes, as far as it names them. It reads the file
// system to expand wildcards and to recognize directories.
func (s *Script) Writes() (list []Write) {
	g := &globber{left: MaxGlobEntries}
	all := slices.Clone(s.redirects)
	for _, c := range s.commands {
		if !c.remote {
			all = append(all, c.writes(g)...)
		}
	}
	for _, w := range all {
		if w.Path != "" && !strings.HasPrefix(filepath.ToSlash(w.Path), "/dev/") {
			list = append(list, g.expand(w)...)
		}
	}
	return list
}

// readers lists programs that change no files and do not run their arguments.
const readers = "ls cat head tail less more grep egrep fgrep rg ag wc echo printf pwd which type whereis man tree stat file du df diff cmp " +
	"cut tr uniq nl jq basename dirname realpath readlink date sleep true false : test [ whoami id uname hostname ps printenv mkdir"

// Opaque reports whether the line may change files that neither Writes nor Git lists.
func (s *Script) Opaque() bool {
	return s.Err != nil || slices.ContainsFunc(s.redirects, func(w Write) bool { return w.Path == "" }) ||
		slices.ContainsFunc(s.commands, func(c *command) bool {
			if c.name == "git" {
				name, _, _ := gitCommand(c)
				return !has("status diff log show blame grep ls-files rev-parse branch remote fetch describe", name)
			}
			named := c.writesOnlyNamedFiles() && !slices.ContainsFunc(c.args, func(a word) bool { return a.unknown })
			return !c.wraps && !has(readers, c.name) && !named
		})
}

func (c *command) writesOnlyNamedFiles() bool {
	return has("rm unlink cp mv ln tee truncate touch sed", c.name)
}

// globber expands wildcards within a budget of directory entries.
type globber struct{ left int }

func (g *globber) expand(w Write) (list []Write) {
	if !w.glob {
		return []Write{w}
	}
	w.glob = false
	base := w.Path
	var patterns []string
	for strings.ContainsAny(base, "*?[") && base != filepath.Dir(base) {
		if _, err := os.Lstat(base); err == nil { // a name such as [id] is usually meant literally
			break
		}
		patterns, base = append(patterns, filepath.Base(base)), filepath.Dir(base)
	}
	paths := []string{base}
	for _, pattern := range slices.Backward(patterns) {
		var next []string
		for _, dir := range paths {
			if pattern == "**" || g.left <= 0 {
				if w.Path, w.Tree = base, true; len(w.Names) == 0 {
					w.Names = patterns[:1]
				}
				return []Write{w}
			}
			entries, _ := os.ReadDir(dir) // a missing directory has no matches
			g.left -= len(entries) + 1
			for _, e := range entries {
				if matchName(pattern, e.Name()) && (e.Name()[0] != '.' || pattern[0] == '.') {
					next = append(next, filepath.Join(dir, e.Name()))
				}
			}
		}
		paths = next
	}
	if len(paths) == 0 { // the shell passes a pattern without matches unchanged
		return []Write{w}
	}
	for _, w.Path = range paths {
		list = append(list, w)
	}
	return list
}

func isDir(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.IsDir()
}

// targets collects the writes of one command.
type targets struct {
	dir, by string
	globber *globber
	list    []Write
}

func (t *targets) add(files []word, tree, remove bool) {
	for _, f := range files {
		w := f.write(t.dir, t.by)
		w.Tree, w.Delete = w.Tree || tree && (w.glob || isDir(w.Path)), remove
		t.list = append(t.list, w)
	}
}

const perlValued = "-e -E -I -M -r"

// outputOptions lists the options with which programs name their output file.
var outputOptions = map[string]string{
	"curl sort pandoc gcc cc clang g++": "-o --output",
	"wget":                              "-O --output-document",
	"go":                                "-o",
	"openssl":                           "-out",
}

func (c *command) writes(g *globber) []Write {
	t := &targets{dir: c.dir, by: c.String(), globber: g}
	a := parseArgs(c.args, "")
	if a.has("--help --version") {
		return nil
	}
	switch c.name {
	case "rm", "unlink", "shred", "trash", "rimraf":
		t.add(a.operands, a.has("-r -R --recursive") || has("trash rimraf", c.name), true)
	case "tee", "sponge", "dos2unix", "unix2dos", "ed", "ex":
		t.add(a.operands, false, false)
	case "truncate":
		t.add(parseArgs(c.args, "-s --size -r --reference").operands, false, false)
	case "gzip", "bzip2", "xz":
		if !a.has("-c -k -l -t --stdout --keep --list --test") {
			t.add(a.operands, a.has("-r"), true)
		}
	case "dd":
		for _, arg := range c.args {
			if file, ok := strings.CutPrefix(arg.text, "of="); ok {
				t.add([]word{{text: file, unknown: arg.unknown}}, false, false)
			}
		}
	case "sed", "gsed", "perl", "ruby", "awk", "gawk", "yq", "sd":
		t.add(editedInPlace(c), false, false)
	case "cp", "mv", "install", "ln", "rsync", "scp":
		t.copy(c.name, c.args)
	case "patch":
		t.patch(c)
	case "tar", "unzip":
		t.extract(c)
	case "git":
		t.git(c)
	default:
		if options, ok := lookup(outputOptions, c.name); ok {
			t.add(slices.DeleteFunc(parseArgs(c.args, options).values(options), func(w word) bool { return w.text == "-" }), false, false)
		}
		t.format(c)
	}
	return t.list
}

// editedInPlace returns the files that a stream editor replaces.
func editedInPlace(c *command) []word {
	valued, program := "-e -f --expression --file -l", "-e -f --expression --file"
	switch c.name {
	case "perl", "ruby":
		valued, program = perlValued, "-e -E"
	case "awk", "gawk":
		valued = "-i -f -v -F -e --include"
	}
	args := slices.Clone(c.args)
	for i, arg := range args { // the letters after -i are a backup suffix, as in -i.bak
		if letters, _, ok := strings.Cut(arg.text, "i"); ok && strings.HasPrefix(letters, "-") && strings.Trim(letters[1:], "npErszlaw0123456789") == "" {
			args[i].text = letters + "i"
		}
	}
	a := parseArgs(args, valued)
	a.operands = slices.DeleteFunc(a.operands, func(w word) bool { return w.text == "" }) // BSD: -i ''
	switch {
	case c.name == "sd" && !a.has("-p --preview"):
		return a.after(2)
	case !a.has("-i --in-place --inplace"):
		return nil
	case a.has(program):
		return a.operands
	}
	return a.after(1)
}

// copy adds the destinations of cp and similar programs, and the sources that they remove.
func (t *targets) copy(name string, args []word) {
	valued := "-t --target-directory -S --suffix"
	switch name {
	case "install":
		valued += " -m --mode -o --owner -g --group"
	case "rsync", "scp":
		valued = "-e --rsh --exclude --include -f --filter --exclude-from --files-from -i -P -o"
		if name == "rsync" {
			valued = strings.TrimSuffix(valued, " -i -P -o")
		}
	}
	a := parseArgs(args, valued)
	sources, into := a.operands, a.values("--target-directory")
	if name != "rsync" {
		into = a.values("-t --target-directory")
	}
	isDirectory := len(into) > 0
	if len(into) == 0 && len(sources) > 1 {
		sources, into = sources[:len(sources)-1], sources[len(sources)-1:]
	}
	if len(into) == 0 || name == "install" && a.has("-d") || name != "ln" && a.has("-n --dry-run --no-clobber") {
		return
	}
	if name == "mv" || a.has("--remove-source-files") {
		t.add(sources, true, true)
	}
	dest := into[0].write(t.dir, t.by)
	if dest.Path == "" || has("rsync scp", name) && strings.Contains(into[0].text, ":") {
		return
	}
	isDirectory = isDirectory || strings.HasSuffix(into[0].text, "/") || isDir(dest.Path) && !a.has("-T --no-target-directory") && !(name == "ln" && a.has("-n"))
	for _, source := range sources {
		contents := strings.HasSuffix(source.text, "/.") || source.text == "." || name == "rsync" && strings.HasSuffix(source.text, "/")
		for _, from := range t.globber.expand(source.write(t.dir, t.by)) {
			to := dest
			if isDirectory && !contents {
				if from.Path == "" {
					continue
				}
				if to.Path = filepath.Join(dest.Path, filepath.Base(from.Path)); from.Tree {
					to.Path, to.Tree, to.Names = dest.Path, true, from.Names
				}
			}
			if to.Tree || name == "ln" || !contents && !isDir(from.Path) {
				to.Replace = !to.Tree && has("ln mv install", name)
				t.list = append(t.list, to)
			} else {
				t.copyDirectory(from.Path, to, a.has("--delete --delete-before --delete-after --delete-during") || !isDir(from.Path))
			}
		}
	}
}

// copyDirectory adds the entries of a directory at their destination, or the whole destination if all is set.
func (t *targets) copyDirectory(from string, to Write, all bool) {
	to.Tree = true
	if all || t.globber.left <= 0 || !isDir(to.Path) {
		t.list = append(t.list, to)
		return
	}
	entries, _ := os.ReadDir(from) // an unreadable directory cannot be copied
	t.globber.left -= len(entries) + 1
	for _, e := range entries {
		entry := Write{Path: filepath.Join(to.Path, e.Name()), Command: to.Command}
		if e.IsDir() {
			t.copyDirectory(filepath.Join(from, e.Name()), entry, false)
		} else {
			t.list = append(t.list, entry)
		}
	}
}

// extract adds the members that tar or unzip is told to extract. The other members of an archive are unknown.
func (t *targets) extract(c *command) {
	a := parseArgs(c.args, "-f --file -C --directory -d -x --exclude")
	members := a.after(1)
	if c.name == "tar" {
		if a = parseArgs(c.args, "-f --file -C --directory --exclude"); !a.has("-x --extract") || a.has("-O") {
			return
		}
		members = a.operands
	} else if a.has("-l -p -t -n") {
		return
	}
	for _, dir := range a.values("-C --directory -d") {
		t.dir = absolute(t.dir, dir.text)
	}
	t.add(members, true, false)
}
