package shell

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var projectFiles = []string{".env", "a.go", "app/[id]/p.ts", "b c.txt", "new/x.js", "src/x.js", "src/y.go"}

func newProject(t *testing.T) string {
	dir := t.TempDir()
	for _, name := range append([]string{".git/refs/heads/new", "fix.diff"}, projectFiles...) {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("--- a/src/x.js\n+++ b/src/x.js\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// covered returns the project's files for which covers holds, or "all".
func covered(dir string, covers func(file string) bool) string {
	list := slices.DeleteFunc(slices.Clone(projectFiles), func(name string) bool { return !covers(filepath.Join(dir, name)) })
	if len(list) == len(projectFiles) {
		return "all"
	}
	return strings.Join(list, ",")
}

func TestWrites(t *testing.T) {
	dir := newProject(t)
	t.Setenv("HOME", dir)
	for want, lines := range map[string][]string{
		"src/x.js": {
			"echo x > src/x.js", ">> src/x.js", "make &> src/x.js", "echo >| ./src/../src/x.js", "cat > ~/src/x.js <<EOF\nx\nEOF", "{ a; } 2> $PWD/src/x.js",
			"cd src && tee -a x.js", "(cd new); cd src; rm x.js", "pushd new; popd; rm src/x.js", "cd src; cd ..; cd -; rm x.js", "env -C src rm x.js",
			`cd new; cd "$(git rev-parse --show-toplevel)"; rm src/x.js`, "F=src/x; rm -f ${F}.js", "sudo sh -c 'echo > src/x.js'",
			"sed -i s/a.go/b/ src/x.js", "sed -i '' -e a.go src/x.js", "sed -Ei.bak s/a/b/ src/*.js", "sed --in-place=.b s/a/b/ src/x.js", "sed s/a/b/ -i src/x.js",
			"perl -pi -e s/a/b/ src/x.js", "perl -0777 -i.orig -pe s/a/b/ src/x.js", "gawk -i inplace 1 src/x.js", "truncate -s 0 src/x.js", "dd if=a.go of=src/x.js",
			"cp a.go src/x.js", "cp new/x.js src", "cp -t src new/*.js", "cp -r new/. src", "rsync -a new/ src", "install -m 644 a.go src/x.js", "ln -sf ../a.go src/x.js",
			"mv /tmp/x.js src/", "mv src/x.js{,.bak}", "git -C src rm x.js", "git mv src/x.js z.js", "curl -sSo src/x.js u", "sort -o src/x.js a.go",
			"find src -name '*.js' -delete", "find src -name x.js -exec sed -i s/a/b/ {} +", "grep -rl --include=*.js a src | xargs sed -i s/a/b/",
			"for f in src/*.js; do sed -i s/a/b/ \"$f\"; done", "find src -name '*.js' | while read -r f; do rm \"$f\"; done", "rm $(find src -name '*.js')",
			"patch -p1 < fix.diff", "patch src/x.js fix.diff", "git apply fix.diff", "git apply <<EOF\n--- a/src/x.js\n+++ /dev/null\nEOF",
			"npx prettier --write src", "eslint --fix 'src/**/*.js'", "tar -xf a.tar src/x.js", "unzip -o a.zip x.js -d src",
			`python3 -c "open('src/x.js', 'w').write('')"`, "python3 - <<EOF\np = 'a.go'\ns = open(p).read()\np = 'src/x.js'\nopen(p, 'w').write(s)\nEOF",
			`python3 -c "p = Path('src/x.js'); p.write_text('')"`, `node -e 'fs.writeFileSync("src/x.js", "")'`, "python3 - <<EOF\nPath('src/x.js').write_text('')\nEOF",
		},
		"src/x.js,src/y.go": {"rm -rf src", "rm src/*", "mv src old", "rsync -a --delete new/ src/", "rm src/{x.js,y.go}", "git rm -r src"},
		"a.go,src/y.go":     {"gofmt -l -w .", "go fmt ./...", "git ls-files '*.go' | xargs gofmt -w", "find . -path ./v -prune -o -name '*.go' -exec rm {} ;"},
		"b c.txt":           {`rm "b c.txt"`, `rm b\ c.txt`, "rm *.txt"},
		"app/[id]/p.ts":     {"rm app/[id]/p.ts", "rm app/*/p.ts"},
		"all":               {"rm -rf .", "rm -r ..", "find . -type f -delete", "find . ! -name '*.go' -delete"},
		"": {
			"cat a.go > /dev/null 2>&1", "sed -n s/i/b/p a.go", "sed -e i a.go", "perl -Mstrict -ne print a.go", "cp a.go /tmp/", "cp -n a.go src/x.js", "cp a.go src", "rm src",
			"rm 'src/*'", "echo 'rm a.go'", "cat <<EOF\nrm a.go\nEOF", "gofmt -l .", "prettier --check .", "black --check .", "go vet ./...", "find . -name '*.pyc' -delete",
			"ssh host rm a.go", "docker exec c sh -c 'echo > a.go'", "rsync -an new/ src", "rsync -a src host:src", "git rm --cached a.go", "git apply --check fix.diff",
			"patch --dry-run -p1 < fix.diff", "cd $(mktemp -d) && rm -rf *", "rm -rf $UNSET/", "[[ a > a.go ]]", "touch a.go", `python -c "open('a.go').read()"`,
		},
	} {
		for _, line := range lines {
			writes := Parse(line, dir).Writes()
			got := covered(dir, func(file string) bool {
				return slices.ContainsFunc(writes, func(w Write) bool { return w.Covers(file) })
			})
			if got != want {
				t.Errorf("%s: %q, want %q; %+v", line, got, want, writes)
			}
		}
	}
}

func TestWildcardOverTheLimitCoversItsDirectory(t *testing.T) {
	dir := newProject(t)
	list := (&globber{left: 1}).expand(Write{Path: filepath.Join(dir, "*", "*.js"), glob: true})
	if len(list) != 1 || covered(dir, list[0].Covers) != "new/x.js,src/x.js" {
		t.Errorf("%+v", list)
	}
}

func TestSQLFiles(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "m.sql"), []byte("\ufeffDROP TABLE x;\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"psql -f m.sql": "drop", "mysql shop < m.sql": "drop", "cat m.sql | docker exec -i db psql": "drop", "psql -f other.sql": "", "wc < m.sql": "",
	} {
		if got := verbsOf(Parse(line, dir).Effects()); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

func TestGit(t *testing.T) {
	dir := newProject(t)
	for want, lines := range map[string][]string{
		"tracked all":                 {"reset --hard", "reset -q --hard HEAD~1", "stash", "stash push -m a.go", "stash save wip", "checkout .", "checkout -- .", "restore :/", "checkout -f", "read-tree -u --reset HEAD", "checkout-index -af", "merge --abort", "pull --rebase --autostash", "restore $F"},
		"tracked untracked all":       {"stash -u", "stash push --all", "worktree remove --force ."},
		"untracked all":               {"clean -fd", "clean -xdf -e a.go"},
		"untracked src/x.js,src/y.go": {"-C src clean -f", "clean -f src"},
		"tracked a.go":                {"checkout a.go", "checkout main -- a.go", "checkout HEAD a.go", "restore -s HEAD~ a.go", "restore -SW a.go", "stash -- a.go", "rm -f a.go"},
		"tracked a.go,src/y.go":       {"restore '*.go'"},
		"tracked switch all":          {"checkout -f main", "switch --discard-changes main"},
		"switch all":                  {"checkout main", "checkout new", "checkout -b src", "switch -c x", "checkout -"},
		"all":                         {"commit -m 'reset --hard'", "stash pop", "stash drop"},
		"commit-all all":              {"commit -am x"},
		"a.go":                        {"commit -m x a.go"},
		"":                            {"status", "reset", "reset --soft HEAD~", "reset HEAD a.go", "clean -nd", "clean -ndX", "stash list", "stash show -p", "restore --staged .", "rm --cached -rf .", "read-tree HEAD", "reset --hard --help", "log -- stash", "merge main", "checkout"},
	} {
		for _, line := range lines {
			got := ""
			for _, op := range Parse("git "+line, dir).Git() {
				for i, set := range []bool{op.Tracked, op.Untracked, op.Switch, op.All} {
					if set {
						got += []string{"tracked ", "untracked ", "switch ", "commit-all "}[i]
					}
				}
				got += covered(dir, op.Covers)
			}
			if got != want {
				t.Errorf("git %s: %q, want %q", line, got, want)
			}
		}
	}
	ops := Parse("cd src && git -C ../new stash; ssh host git reset --hard", dir).Git()
	if len(ops) != 1 || ops[0].Dir != filepath.Join(dir, "new") {
		t.Errorf("%+v", ops)
	}
}

func TestOpaque(t *testing.T) {
	for line, want := range map[string]bool{
		"cd a && ls | grep x > out; git status": false, "sed -i s/a/b/ x": false, "find . -name x": false, "sudo cat x": false,
		"make": true, "./x.sh": true, "bash x.sh": true, "python -c 1": true, "rm $X": true, "echo > $X": true, "git merge x": true, "npm test": true, "curl u | sh": true,
		`eval "$X"`: true, `sh -c "$X"`: true, "yarn": true, "yarn test": true, "ls | xargs rm": false,
	} {
		if got := Parse(line, "/repo").Opaque(); got != want {
			t.Errorf("%s: %v", line, got)
		}
	}
}

func TestStaging(t *testing.T) {
	dir := newProject(t)
	for want, lines := range map[string][]string{
		"all": {"add -A", "add .", "-C src add -u", "-C src stage :/", "add -p", "add $F", "add --pathspec-from-file a.go", `add . ":!$F"`,
			"commit -m x", "commit -uno --amend", "commit -i a.go", "reset --soft HEAD~; git commit", "reset; git commit -a"},
		"a.go":          {"add *.go", "add --chmod +x a.go", "-C src add :/a.go", "add '*.go' :^src", "update-index --add a.go", "commit --cleanup strip a.go", "reset; git add a.go; git commit"},
		"a.go,src/y.go": {"add '*.go'", "add **/*.go", "add $(find . -name '*.go')"},
		"src/x.js":      {"add -A src ':(exclude)*.go'", "-C src add . ':(top,exclude)src/y.go'", "commit src :!src/y.go"},
		"app/[id]/p.ts": {"add app/[id]/p.ts", "add ':(literal)app/[id]'"},
		"":              {"add", "add -An", "add --dry-run .", "commit -a --dry-run", "commit -a --short", "commit --amend --only", "reset HEAD .; git commit"},
	} {
		for _, line := range lines {
			ops := Parse("git "+line, dir).Git()
			got := covered(dir, func(file string) bool {
				return slices.ContainsFunc(ops, func(op GitOp) bool { return op.Stages.Tracked && op.Covers(file) || op.Stages.CommitsStaged(file) })
			})
			if got != want {
				t.Errorf("git %s: %q, want %q", line, got, want)
			}
		}
	}
}
