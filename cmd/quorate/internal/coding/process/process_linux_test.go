package process

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyAProvenExitIsDead(t *testing.T) {
	here, ok := currentScope()
	if !ok {
		t.Skip("/proc does not describe this PID namespace") // every process is then unknown
	}
	cmd := exec.Command("cat")
	in, err := cmd.StdinPipe()
	if err != nil || cmd.Start() != nil {
		t.Fatal("cannot start cat", err)
	}
	p, _ := lookup(cmd.Process.Pid)
	id := ID{p.pid, p.start, here}
	check := func(what string, id ID, want bool) {
		t.Helper()
		if id.Dead() != want {
			t.Errorf("%s: dead is %t", what, !want)
		}
	}
	check("running", id, false)
	check("reused PID", ID{p.pid, p.start - 1, here}, true)
	check("earlier boot", ID{p.pid, p.start, scope{here.Host, "earlier", here.Namespace}}, true)
	in.Close()
	for unix.Waitid(unix.P_PID, p.pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
		continue
	}
	check("zombie", id, true)
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	check("exited", id, true)
	check("other namespace", ID{p.pid, p.start, scope{here.Host, here.Boot, "other"}}, false)
	check("other host", ID{p.pid, p.start, scope{"other", "other", here.Namespace}}, false)
	check("unknown", ID{}, false)
}

func TestProgramName(t *testing.T) {
	for line, want := range map[string]string{
		"/opt/claude.exe -p":                 "claude",
		"node --no-warnings /bin/gemini.js":  "gemini",
		"/bin/sh -e /usr/local/bin/codex":    "codex",
		"sh -c claude":                       "sh",
		"-bash -lc codex":                    "bash",
		"/usr/lib/node_modules/.opencode -s": "opencode",
		"":                                   "",
	} {
		if got := programName(strings.Fields(line)); got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
}

func FuzzParseStat(f *testing.F) {
	own, _ := os.ReadFile("/proc/self/stat")
	f.Add(string(own))
	f.Add("7 (a) Z (b) S 1" + strings.Repeat(" 0", 30))
	f.Fuzz(func(t *testing.T, stat string) {
		if p, ok := parseStat(stat); ok && !strings.Contains(stat, "("+p.name+")") {
			t.Errorf("name %q", p.name)
		}
	})
}
