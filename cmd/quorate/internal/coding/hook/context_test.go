package hook

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

func TestRequestKeepsTheFirstAndNewestPrompts(t *testing.T) {
	s := &session{sharesPrompts: true}
	for _, p := range []string{"hi", "Implement coupons", "yes, go ahead"} {
		s.record(coding.Event{Kind: coding.Prompt, Text: p})
	}
	if s.Prompt != "Implement coupons" || s.Request.title() != s.Prompt {
		t.Errorf("reason %q, description %q", s.Prompt, s.Request.title())
	}
	for _, first := range []string{"first", strings.Repeat("first <&> ", 1e4), strings.Repeat("first日本語", 1e4)} {
		r := request{Inherited: "inherited"}
		r.add(first)
		for i := range 20 {
			r.add(fmt.Sprint("number ", i, strings.Repeat(" <>", 140)))
		}
		got := r.String()
		if encodedLen(got) > MaxRequestBytes+promptOverhead || !strings.Contains(got, "\nfirst") || !strings.Contains(got, "[cut: prompts 2 to ") ||
			!strings.HasPrefix(got, "inherited") || !strings.Contains(got, "[prompt 21]\nnumber 19") {
			t.Errorf("%d bytes: %.80q … %q", encodedLen(got), got, got[len(got)-80:])
		}
	}
}

// The diff applies to a clean checkout, whatever the file names and the user's git settings.
func TestDiffAppliesAndHasNoSecrets(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git") // optional tool
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	root, clone := t.TempDir(), t.TempDir()
	run := func(dir string, args ...string) {
		t.Helper()
		if _, err := git.Output(t.Context(), dir, append([]string{"-c", "user.name=x", "-c", "user.email=x@example.org"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	write := func(files map[string]string) {
		for name, content := range files {
			if err := os.WriteFile(filepath.Join(root, name), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	run(root, "init", "-q")
	write(map[string]string{"a b.go": "one\n", "größe[1].go": "one\n", "gone": "one\n", ".env": "A=1\n"})
	run(root, "add", ".")
	run(root, "commit", "-qm", "base")
	run(clone, "clone", "-q", root, ".")
	run(root, "config", "diff.noprefix", "true")
	run(root, "rm", "-q", "gone")
	shared := map[string]string{"a b.go": "two\n", "größe[1].go": "two", "new file": "one\r\ntwo", "empty": "", "credentials.go": "package x\n"}
	write(shared)
	write(map[string]string{".env": "A=Zq7\n", "secrets.yaml": "a: Zq7\n", "binary": "\x00Zq7", "large": strings.Repeat("Zq7\n", MaxDiffBytes), "theirs": "Zq7",
		"config.js": "token = 'Zq7\n-----BEGIN RSA PRIVATE KEY-----\nZq7\n-----END RSA PRIVATE KEY-----\nkept\n"})

	changes, err := uncommitted(t.Context(), root, nil, func(name string) bool { return name == "theirs" })
	if err != nil {
		t.Fatal(err)
	}
	diff, omitted, altered := renderDiff(changes, MaxDiffBytes)
	if strings.Contains(diff, "Zq7") || !strings.Contains(diff, "+kept") || len(omitted) != 4 {
		t.Errorf("omitted %q from\n%s", omitted, diff)
	}
	if len(altered) != 1 || altered[0] != "config.js" {
		t.Errorf("altered files: %q", altered)
	}
	apply := exec.Command("git", "apply")
	apply.Dir, apply.Stdin = clone, strings.NewReader(diff)
	if out, err := apply.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s\n%s", err, out, diff)
	}
	shared["gone"] = ""
	for name, want := range shared {
		if got, err := os.ReadFile(filepath.Join(clone, name)); string(got) != want || (err != nil) != (name == "gone") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func FuzzRedactedTextFits(f *testing.F) {
	f.Add("a <b> token=x \xff 日本語", 120)
	f.Fuzz(func(t *testing.T, s string, n int) {
		n = 100 + n&0xff
		if got := redactedText(s, n); encodedLen(got) > n {
			t.Errorf("%d bytes exceed %d", encodedLen(got), n)
		}
		if got := redactPatch(s); strings.Count(got, "\n") != strings.Count(s, "\n") {
			t.Errorf("the patch %q became %q", s, got)
		}
	})
}
