package shell

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/quorate/quorate/node/api/cmdpattern"
)

func verbsOf(effects []Effect) string {
	var verbs []string
	for _, e := range effects {
		verbs = append(verbs, e.Verb)
	}
	return strings.Join(verbs, " ")
}

// samples returns the lines of testdata/effects.txt and their verbs.
func samples(t testing.TB) map[string]string {
	archive, err := txtar.ParseFile("testdata/effects.txt")
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for _, section := range archive.Files {
		for line := range strings.Lines(string(section.Data)) {
			want[strings.NewReplacer(`\\`, `\`, `\n`, "\n").Replace(strings.TrimSpace(line))] = strings.TrimPrefix(section.Name, "harmless")
		}
	}
	return want
}

func TestEffects(t *testing.T) {
	for line, want := range samples(t) {
		s := Parse(line, "/repo")
		if got := verbsOf(s.Effects()); got != want || s.Err != nil {
			t.Errorf("%s: %+v, %v; want %q", line, s.Effects(), s.Err, want)
		}
	}
}

func TestBuiltinPatternsAreValid(t *testing.T) {
	for _, p := range Builtin() {
		if err := p.Validate(); err != nil {
			t.Errorf("%s: %v", p, err)
		}
	}
}

func TestExtraPatterns(t *testing.T) {
	extra := []cmdpattern.Pattern{
		{Match: "shipit go", Verb: "deploy"},
		{Match: "stripe refunds create", Verb: "refund"},
		{Match: "kubectl delete namespace", Verb: "teardown"},
		{Match: "legacy --dry-run", Verb: "deploy"},
		{Match: "psql", SQL: "grant", Verb: "grant"},
		{Match: "make deploy-docs", Exempt: true},
		{Match: "make deploy ENV=dev", Exempt: true},
		{Match: "kubectl ... --context=kind-*", Exempt: true, Verb: "deploy"},
		{Match: "ssh sandbox ...", Exempt: true},
	}
	for line, want := range map[string]string{
		"sudo shipit --region eu go now": "deploy", "shipit status": "", "shipit go --help": "", "legacy --dry-run": "deploy",
		"stripe refunds create --charge x": "refund", "kubectl delete namespace x": "teardown deploy", "psql -c 'GRANT ALL ON x TO y'": "grant",
		"make deploy-docs": "", "make deploy-docs deploy": "deploy", "make -k deploy deploy-docs": "deploy", "make deploy-docs && make deploy": "deploy",
		"make deploy ENV=dev": "", "ENV=dev make deploy": "", "ENV=dev make deploy ENV=prod": "deploy", "make deploy ENV=$E": "deploy",
		"kubectl --context kind-a apply -f x": "", "kubectl --context kind-a apply --context prod": "deploy", "kubectl --context=kind-a delete namespace x": "teardown",
		"C=prod; test -f l && C=kind-a; kubectl --context $C apply": "deploy", "kubectl --context ${C:-kind-a} apply": "deploy", "make -j 4 deploy-docs": "",
		"a && export ENV=dev; make deploy": "deploy", "export ENV=dev; ENV=prod; make deploy": "deploy", "export ENV=dev; make deploy": "",
		"ssh sandbox 'make deploy'": "", "ssh prod 'make deploy'": "deploy",
	} {
		if got := verbsOf(Parse(line, "/repo").Effects(extra...)); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

func TestExitStatus(t *testing.T) {
	const both, success, failure, neither = "success failure", "success", "failure", ""
	for line, want := range map[string]string{
		"X": both, "cd a && X": both, "a; X": both, "(X) 2>&1": both, "a | X": both, "sudo bash -c 'X'": both, "cd a || exit 1; X": both, "f() { X; }; f": both,
		"X && a": success, "set -e; X; a": success, "set -o pipefail; X | tail": success, "timeout 5 X": success, "X || exit 1": success, "bash -ec 'X; a'": success,
		"a && F=--dry-run; X $F": failure, "X ENV=${ENV:-dev}": both,
		"a || X": failure, "a || exit 0; X": failure, "trap 'exit 0' EXIT; X": failure,
		"X; a": neither, "X | tail": neither, "X || true": neither, "X &": neither, "! X": neither, "echo $(X)": neither, "if a; then X; fi": neither,
		"X && a || b": neither, "set -e; X && a; b": neither, "set -e; a && X; b": neither, "set -e; (X; a) && b": neither, "set -e; set +e; X; a": neither,
		"set -e; bash -c 'X; a'": neither, "set -o pipefail; sh -c 'X | a'": neither, "docker exec -d c X": neither, "for e in a; do X; done": neither,
	} {
		e := Parse(strings.ReplaceAll(line, "X", "make deploy"), "/repo").Effects()
		if len(e) != 1 || e[0].Success != strings.Contains(want, success) || e[0].Failure != strings.Contains(want, failure) {
			t.Errorf("%s: %+v, want %q", line, e, want)
		}
	}
	for line, want := range map[string]bool{"until X; do :; done": true, "ls | xargs X": true, "watch X": true, "X": false} {
		if e := Parse(strings.ReplaceAll(line, "X", "make deploy"), "/repo").Effects(); len(e) != 1 || e[0].Repeats != want {
			t.Errorf("%s: %+v", line, e)
		}
	}
}

func TestValuesAreLimited(t *testing.T) {
	line := "T=deploy"
	for i := range MaxValues - 1 {
		line += fmt.Sprintf("; a && T=test%d", i)
	}
	if s := Parse(line+"; make $T", "/repo"); verbsOf(s.Effects()) != "deploy" || s.Err != nil {
		t.Errorf("at the limit: %+v, %v", s.Effects(), s.Err)
	}
	if got := Parse(line+"; a && T=more; make $T", "/repo").Commands(); got[len(got)-1] != "make $T" {
		t.Errorf("above the limit, no value is unknown: %q", got)
	}
}

func TestIncludedSQLFilesAreLimited(t *testing.T) {
	for files, want := range map[int]string{MaxSQLFiles: "drop", MaxSQLFiles + 1: ""} {
		line := "echo 'drop table t' > f1; psql"
		for i := files; i > 0; i-- {
			line += fmt.Sprint(" -f f", i)
		}
		if got := verbsOf(Parse(line, t.TempDir()).Effects()); got != want {
			t.Errorf("%d files: %q, want %q", files, got, want)
		}
	}
}

func TestEffectDirectory(t *testing.T) {
	for _, line := range []string{"git -C ../wt push -f", "make -C ../wt deploy", "make -C.. -C wt deploy", "npm --prefix ../wt publish", "npm run deploy --prefix=../wt",
		"pnpm -C ../wt publish", "yarn --cwd ../wt deploy", "terraform -chdir=../wt apply", "env -C ../wt make deploy"} {
		if e := Parse(line, "/a/repo").Effects(); len(e) != 1 || e[0].Dir != filepath.FromSlash("/a/wt") {
			t.Errorf("%s: %+v", line, e)
		}
	}
}

func TestLineWithErrorIsNotHarmless(t *testing.T) {
	for line, want := range map[string]error{
		`echo "unclosed`:                                          nil,
		`bash -c 'if then'`:                                       nil,
		strings.Repeat("a", MaxLineBytes+1):                       errTooLong,
		strings.Repeat("(", MaxLineBytes):                         errTooDeep,
		strings.Repeat("$(", MaxLineBytes/2):                      errTooDeep,
		strings.Repeat("if ", MaxLineBytes/3):                     errTooDeep,
		strings.Repeat("env ", MaxDepth+1):                        errTooDeep,
		strings.Repeat("a&&", MaxCommands) + "a":                  errTooMany,
		"a=xx;" + strings.Repeat("a=$a$a;", 40):                   errTooLarge,
		"echo " + strings.Repeat("{a,b}", 40):                     errTooLarge,
		"echo $((" + strings.Repeat("1+", MaxLineBytes/4) + "1))": errTooDeep,
	} {
		s := Parse(line, "/repo")
		effects := s.Effects(cmdpattern.Pattern{Match: "x", Verb: "own"})
		if s.Err == nil || want != nil && !errors.Is(s.Err, want) || len(effects) != 5 || !effects[0].Unknown || !s.Opaque() {
			t.Errorf("%.40s: %v, %d effects; want %v", line, s.Err, len(effects), want)
		}
	}
	s := Parse("git reset --hard\nmake deploy\necho 'oops", "/repo")
	if e := s.Effects(); e[0].Verb != "deploy" || e[0].Unknown || len(s.Git()) != 1 {
		t.Errorf("the lines before a syntax error: %+v, %+v", e, s.Git())
	}
	large := "cat > f <<'EOF'\n" + strings.Repeat("make deploy (((\n", MaxLineBytes/17) + "EOF"
	if s := Parse(large, "/repo"); s.Err != nil || len(s.Effects()) > 0 {
		t.Errorf("a large here-document: %v", s.Err)
	}
}

func TestHumanOnly(t *testing.T) {
	for line, want := range map[string]string{
		"quorate task approve T1": "task approve", "cd x && /bin/quorate --json task resolve T": "task resolve", "quorate --config f token list": "token",
		`bash -lc "quorate token create"`: "token", "sudo quorate credential list": "credential", "X=$(quorate token create)": "token",
		"# it's mine\nquorate task --api x reject T": "task reject", "Q=quorate; $Q task approve T": "task approve", "ls | xargs quorate task approve": "task approve",
		"go run ./cmd/quorate task approve T": "task approve", "unknown-wrapper quorate task approve T": "task approve", "quorate task approve T 'x": "task approve",
		"quorate crew accept T": "crew accept", "quorate crew close T": "crew close",
		"quorate crew reply T yes": "crew reply", "quorate task answer T yes": "task answer", "quorate compliance bind default": "compliance bind", "quorate apply f.yaml": "apply",
		"quorate connect codex --fleet other --yes": "connect", "quorate login n1": "login", "quorate fleet put shop": "fleet put", "quorate fleet remove shop": "fleet remove",
		"quorate connect --dry-run": "", "quorate --login prod fleet list": "", "go test ./cmd/quorate -run Login": "",
		"quorate task list": "", "echo quorate token": "", `git commit -m "quorate token"`: "", "quorate submit review:token": "", "quorate help token": "",
		"quorate task approve --help": "", "grep quorate token": "", "cat <<EOF\nquorate token\nEOF": "", "quorate apply --dry-run f.yaml": "",
		"quorate message send token hi": "", "quorate hook explain 'quorate token'": "", "quorate compliance list": "", "quorate hook restore": "",
	} {
		if got := strings.TrimPrefix(Parse(line, "/repo").HumanOnly(), "quorate "); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for line := range samples(f) {
		if strings.ContainsAny(line, "$<|") {
			f.Add(line)
		}
	}
	f.Add("cd a; sed -i.bak s/a/b/ *.go; cp -rt a b; git -C x stash -- y; patch -p1 < d; prettier -w '**/*.{a,b}'; git checkout x y")
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, line string) {
		s := Parse(line, dir)
		if effects := s.Effects(); s.Err != nil && len(effects) == 0 {
			t.Errorf("harmless despite %v", s.Err)
		}
		s.HumanOnly()
		s.Opaque()
		s.Git()
		s.Writes()
	})
}

func BenchmarkHarmlessLine(b *testing.B) {
	for b.Loop() {
		s := Parse("cd web && npm test -- --run 2>&1 | tail -20", "/repo")
		s.Effects()
		s.HumanOnly()
	}
}
