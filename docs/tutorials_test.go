//go:build e2e && unix

// TestTutorials runs each tutorial and compares the output with the page. A tutorial starts at a
// heading "Tutorial: TITLE", and ends at the next tutorial or heading of the same or a higher level.
//
// A console block holds commands after "$ ", each followed by its output. The commands run in one
// shell and must succeed, unless the output shown has an error from quorate. A comment on the line
// before a block changes how it is used:
//
//	<!-- file NAME -->      write the block to a file
//	<!-- terminal NAME -->  run the command in a new shell, wait for its output and leave it running
//	<!-- output NAME -->    wait for more output from that terminal
//	<!-- repeat -->         repeat the command until its output matches
//	<!-- skip REASON -->    do not run the block
//
// In output, "…" matches any text, or any number of lines if it stands alone. IDs, times and the
// other values in examples match any value of their kind, and later commands get the actual value.

package docs

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

var binary = flag.String("quorate", "", "absolute path of the quorate binary for the tutorials")

const (
	stepTimeout    = 9 * time.Minute // generous, because some steps compile a node
	repeatInterval = 200 * time.Millisecond
	defaultAddress = "127.0.0.1:7700"
	exitMarker     = "tutorial command exited with "
)

func TestTutorials(t *testing.T) {
	if *binary == "" {
		t.Skip("needs -quorate") // the stage tutorials of .ci/run builds the binary and passes it
	}
	for name, steps := range tutorials(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			must(t, newSession(t, name).run(steps))
		})
	}
}

func TestTutorialsParse(t *testing.T) {
	found := tutorials(t)
	for title, name := range tutorialNames {
		if found[name] == nil {
			t.Errorf("no page has the heading %q", "Tutorial: "+title)
		}
	}
}

// tutorialNames gives the subtest's name for each tutorial's title.
var tutorialNames = map[string]string{
	"a secure cluster of three hosts":           "cluster",
	"two coding agents in one repository":       "coding-agents",
	"a crew works through a backlog":            "crew",
	"embed a node in a Go program":              "embedding",
	"a first worker in Go":                      "go",
	"a first worker in Python":                  "python",
	"test, certify and route to the best agent": "quality",
	"two teams from one YAML file":              "teams",
	"a batch of shell jobs":                     "shell",
	"from one device to a hub":                  "sites",
	"a first worker in TypeScript":              "typescript",
}

// tutorials returns the steps of every tutorial in the manual, by name.
func tutorials(t *testing.T) map[string][]step {
	found := map[string][]step{}
	for _, page := range indexedPages(t) {
		text, err := Pages.ReadFile(page)
		must(t, err)
		for title, body := range split(string(text)) {
			name := tutorialNames[title]
			if name == "" {
				t.Fatalf("%s: add %q to tutorialNames", page, title)
			}
			found[name], err = parse(body)
			if err != nil {
				t.Fatalf("%s: %s: %v", page, title, err)
			}
		}
	}
	return found
}

var heading = regexp.MustCompile(`^(#+) (Tutorial: )?(.*)`)

// split returns the text of a page's tutorials, by title.
func split(page string) map[string]string {
	texts := map[string]string{}
	title, level, code := "", 0, false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "```") {
			code = !code
		}
		m := heading.FindStringSubmatch(line)
		switch {
		case code || m == nil:
		case m[2] != "":
			title, level = m[3], len(m[1])
		case len(m[1]) <= level:
			title = ""
		}
		if title != "" {
			texts[title] += line
		}
	}
	return texts
}

func TestSplit(t *testing.T) {
	const a, b = "# Tutorial: a\n## Step\n```\n# comment\n```\n", "## Tutorial: b\n### Step\n"
	got := split(a + b + "## Reference\n### Part\n")
	if len(got) != 2 || got["a"] != a || got["b"] != b {
		t.Errorf("split = %q", got)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A step is a file, a command with its output, or output alone.
type step struct {
	kind, name string // from the comment before the block
	command    string
	text       string // the file's contents or the expected output
}

var (
	block  = regexp.MustCompile("(?ms)^(?:<!-- (\\w+) ?([^\n]*?) -->\n)?```(\\w*)\n(.*?)^```$")
	prompt = regexp.MustCompile(`(?m)^\$ ((?:.*\\\n)*.*)\n`)
)

// parse returns a tutorial's steps. It rejects any block that would go untested by accident.
func parse(page string) (steps []step, err error) {
	for _, m := range block.FindAllStringSubmatch(page, -1) {
		kind, name, language, text := m[1], m[2], m[3], m[4]
		switch {
		case kind == "skip":
		case kind == "file" || kind == "output":
			steps = append(steps, step{kind: kind, name: name, text: text})
		case (kind == "" || kind == "terminal" || kind == "repeat") && language == "console" && strings.HasPrefix(text, "$ "):
			outputs := prompt.Split(text, -1)[1:]
			for i, command := range prompt.FindAllStringSubmatch(text, -1) {
				steps = append(steps, step{kind, name, command[1], outputs[i]})
			}
		default:
			return nil, fmt.Errorf("this block is not a file, a command or output:\n%s", m[0])
		}
	}
	if len(steps) == 0 {
		return nil, errors.New("the tutorial has no steps")
	}
	return steps, nil
}

var (
	// generated matches values whose format is the same in the page and in actual output: IDs,
	// idempotency keys, hashes, times, addresses and epochs.
	generated = `\b[tr][0-9a-v]{26}\b|auto-[A-Z0-9]{26}|\b[0-9a-f]{16,}\b|\d{4}-\d\d-\d\dT[\d:.]+Z|127\.0\.0\.1:\d+|\b\d{7,}\b`
	// examples also matches the example user's name, home directory and host.
	examples = regexp.MustCompile(generated + `|(?P<word>(?:/\w+/)?alice|laptop[-0-9a-f]*)`)
	// replaceable matches the parts of a command or file that the test may replace.
	replaceable = regexp.MustCompile(generated + `|\b77\d\d\b`)
	// noise matches a node's log lines and a shell's job notices.
	noise  = regexp.MustCompile(`^time=\S+ level=|\b(Killed|Terminated)\b`)
	spaces = regexp.MustCompile(` +`)
)

// match compares output with the page's. It returns the actual value of each example value.
func match(want, got string) (values map[string]string, ok bool) {
	literal := strings.NewReplacer("…", ".*")
	quote := func(s string) string { return spaces.ReplaceAllString(literal.Replace(regexp.QuoteMeta(s)), " +") }
	var pattern strings.Builder
	var shown []string
	for line := range strings.Lines(want) {
		if strings.TrimSpace(line) == "…" {
			pattern.WriteString(`(?:.*\n)*`)
			continue
		}
		at := 0
		for _, m := range examples.FindAllStringSubmatchIndex(line, -1) {
			value := generated
			if m[2] >= 0 {
				value = `\S+`
			}
			pattern.WriteString(quote(line[at:m[0]]) + "(" + value + ")")
			shown, at = append(shown, line[m[0]:m[1]]), m[1]
		}
		pattern.WriteString(quote(line[at:]))
	}
	m := regexp.MustCompile(`\A` + pattern.String() + `\z`).FindStringSubmatch(got)
	if m == nil {
		return nil, false
	}
	values = map[string]string{}
	for i, example := range shown {
		values[example] = m[i+1]
	}
	return values, true
}

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		want, got string
		ok        bool
	}{
		{"", "", true},
		{"", "warning\n", false},
		{"attempts  2\n", "attempts 2\n", true},
		{"attempts  2\n", "attempts 1\n", false},
		{"a\n…\nb …\n", "a\nx\ny\nb c\n", true},
		{"a …\n", "a b\nc\n", false},
		{"at 127.0.0.1:7700 as alice\n", "at 127.0.0.1:9 as bob\n", true},
		{"at 127.0.0.1:7700\n", "at nowhere\n", false},
	} {
		if _, ok := match(c.want, c.got); ok != c.ok {
			t.Errorf("match(%q, %q) = %v", c.want, c.got, ok)
		}
	}
}

// A session is one run of a tutorial.
type session struct {
	t      *testing.T
	dir    string
	env    []string
	values map[string]string // actual values by example value
	shells map[string]*shell // by terminal name; the main shell has none
}

// newSession creates a home directory with the checkout at ~/quorate, and a working directory.
func newSession(t *testing.T, tutorial string) *session {
	home, err := os.MkdirTemp("", "tutorial") // t.TempDir is too long for a Unix socket
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(home) })
	bin, dir := filepath.Join(home, "bin"), filepath.Join(home, "tutorial")
	checkout, err := filepath.Abs("..")
	must(t, errors.Join(err, os.Mkdir(bin, 0o700), os.Mkdir(dir, 0o700),
		os.Symlink(checkout, filepath.Join(home, "quorate")), os.Symlink(*binary, filepath.Join(bin, "quorate"))))
	for _, tool := range []string{"git", "go", "node", "npm", "python3"} {
		if path, err := exec.LookPath(tool); err == nil {
			must(t, os.Symlink(path, filepath.Join(bin, tool)))
		}
	}
	s := &session{t: t, dir: dir, values: map[string]string{}, shells: map[string]*shell{}}
	s.env = []string{"HOME=" + home, "TMPDIR=" + home, "PATH=" + bin + ":/usr/bin:/bin",
		"QUORATE_API=127.0.0.1:" + freePort(t), // keeps a command without an address off the default port
		"QUORATE_PATIENCE=1m"}
	switch tutorial {
	case "go", "embedding":
		s.env = append(s.env, goEnv(t)...)
	case "typescript":
		if _, err := os.Stat("../node/client/typescript/quorate/node_modules"); err != nil {
			t.Skip("run npm ci in node/client/typescript/quorate") // needs Node.js and the npm registry
		}
		s.env = append(s.env, "npm_config_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false")
	}
	return s
}

// goEnv returns the variables for an offline build with this environment's caches and flags.
func goEnv(t *testing.T) []string {
	names := []string{"GOCACHE", "GOMODCACHE", "GOFLAGS", "CGO_ENABLED", "GOTOOLCHAIN"}
	out, err := exec.Command("go", append([]string{"env"}, names...)...).Output()
	must(t, err)
	env := []string{"GOPROXY=off", "GOSUMDB=off"}
	for i, value := range strings.Split(string(out), "\n")[:len(names)] {
		env = append(env, names[i]+"="+value)
	}
	return env
}

var usedPorts sync.Map

// freePort returns a loopback port that is free for TCP and UDP. It is below the ephemeral range, so
// that no outgoing connection takes it before a node does.
func freePort(t *testing.T) string {
	for range 1000 {
		port := strconv.Itoa(10000 + rand.IntN(5000))
		if _, used := usedPorts.LoadOrStore(port, true); used {
			continue
		}
		tcp, err := net.Listen("tcp", "127.0.0.1:"+port)
		if err != nil {
			continue
		}
		tcp.Close()
		if udp, err := net.ListenPacket("udp", "127.0.0.1:"+port); err == nil {
			udp.Close()
			return port
		}
	}
	t.Fatal("no free port")
	return ""
}

// substitute replaces example values with the actual ones, and the page's ports with free ports.
func (s *session) substitute(text string) string {
	return replaceable.ReplaceAllStringFunc(text, func(example string) string {
		if actual, ok := s.values[example]; ok {
			return actual
		}
		port := strings.TrimPrefix(example, "127.0.0.1:")
		if len(port) != 4 {
			return example
		}
		if s.values[port] == "" {
			s.values[port] = freePort(s.t)
		}
		return strings.TrimSuffix(example, port) + s.values[port]
	})
}

// accept reports whether output matches the page, and records its actual values.
func (s *session) accept(want, got string) bool {
	values, ok := match(want, got)
	for example, actual := range values {
		if actual == defaultAddress {
			s.t.Fatalf("a node listens on %s, which the test must not use", actual)
		}
		s.values[example] = actual
	}
	return ok
}

// run performs the steps and then kills every process that they started.
func (s *session) run(steps []step) error {
	defer func() {
		for _, sh := range s.shells {
			sh.kill()
		}
	}()
	for _, st := range steps {
		var got string
		var err error
		switch st.kind {
		case "file":
			err = os.WriteFile(filepath.Join(s.dir, st.name), []byte(s.substitute(st.text)), 0o600)
		case "terminal", "output":
			got, err = s.watch(st)
		default:
			got, err = s.execute(st)
		}
		if err != nil {
			return fmt.Errorf("%w\n%s$ %s\n--- the page shows:\n%s--- actual output:\n%s", err, st.name, st.command, st.text, got)
		}
	}
	return nil
}

// waitReason matches the lines that a command prints only if it is slow.
var waitReason = regexp.MustCompile(`(?m)^(waiting for|retrying after an error:) .*\n`)

// execute runs a command in the main shell and checks its output and exit status.
func (s *session) execute(st step) (got string, err error) {
	sh, timeout := s.shell(""), time.After(stepTimeout)
	for {
		fmt.Fprintf(sh.in, "{ %s\n} </dev/null; echo %s$?\n", s.substitute(st.command), exitMarker)
		if got, err = sh.read(timeout, func(out string) bool { return strings.Contains(out, exitMarker) }); err != nil {
			return got, err
		}
		got, status, _ := strings.Cut(waitReason.ReplaceAllString(got, ""), exitMarker)
		if failed := status != "0\n"; failed == strings.Contains("\n"+st.text, "\nquorate: ") && s.accept(st.text, got) {
			return got, nil
		}
		if st.kind == "repeat" {
			select {
			case <-time.After(repeatInterval):
				continue
			case <-timeout:
			}
		}
		return got, fmt.Errorf("unexpected output or exit status (%s)", strings.TrimSpace(status))
	}
}

// watch starts the step's command, if it has one, and waits for the terminal's output to match.
func (s *session) watch(st step) (string, error) {
	sh := s.shell(st.name)
	if strings.HasPrefix(st.command, "quorate dev") {
		st.command += " --api-port 0"
	}
	if st.command != "" {
		fmt.Fprintf(sh.in, "exec %s </dev/null\n", s.substitute(st.command))
	}
	return sh.read(time.After(stepTimeout), func(out string) bool { return s.accept(st.text, out) })
}

// A shell is a process group that reads commands from in and writes its output to lines.
type shell struct {
	cmd   *exec.Cmd
	in    io.Writer
	lines chan string
}

// shell returns the named shell, and starts it on first use.
func (s *session) shell(name string) *shell {
	if sh := s.shells[name]; sh != nil {
		return sh
	}
	cmd := exec.Command("/bin/sh")
	cmd.Dir, cmd.Env, cmd.SysProcAttr = s.dir, s.env, &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	must(s.t, err)
	out, err := cmd.StdoutPipe()
	must(s.t, err)
	cmd.Stderr = cmd.Stdout
	must(s.t, cmd.Start())
	sh := &shell{cmd, in, make(chan string, 4096)} // room for the log of a terminal that is not being read
	go func() {
		defer close(sh.lines)
		for scanner := bufio.NewScanner(out); scanner.Scan(); {
			if !noise.MatchString(scanner.Text()) {
				sh.lines <- strings.TrimRight(scanner.Text(), " ") + "\n"
			}
		}
	}()
	s.shells[name] = sh
	return sh
}

// read collects output until done accepts it.
func (sh *shell) read(timeout <-chan time.Time, done func(string) bool) (out string, err error) {
	for !done(out) {
		select {
		case line, open := <-sh.lines:
			if !open {
				return out, errors.New("the shell exited")
			}
			out += line
		case <-timeout:
			return out, errors.New("timed out")
		}
	}
	return out, nil
}

// kill ends the process group and waits for the shell and its reader. The group's ID cannot have
// been reused, because the shell is reaped only afterwards.
func (sh *shell) kill() {
	_ = syscall.Kill(-sh.cmd.Process.Pid, syscall.SIGKILL) // fails if the group has exited
	_ = sh.cmd.Wait()                                      // reports the signal, and closes the output pipe
	for range sh.lines {
	}
}
