//go:build e2e

package backlog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/chaos/internal/scriptmodel"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	fleet  = "shop"
	target = "crew/night"
)

// A world is one test's cluster, model and scratch directory.
type world struct {
	t       *testing.T
	dir     string
	cluster *proc.Cluster
	admin   *client.Client
	access  client.Config // of admin
	ca      string
	model   *model
	base    map[string]string // the files of the first commit
	pkg     string            // the directory with the tests, relative to the repository
	tickets []*ticket         // all that were added
	runners int               // started so far
}

func newWorld(t *testing.T) *world {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed") // a crew cannot run without it, and the build does not need it
	}
	path, err := quorateBinary()
	must(t, err)
	w := &world{t: t, model: startModel(t), base: baseFiles}
	w.dir, err = os.MkdirTemp("", "backlog-") // shorter than t.TempDir, for the nodes' sockets
	must(t, err)
	t.Cleanup(func() {
		if *keep {
			t.Log("kept", w.dir)
		} else {
			os.RemoveAll(w.dir)
		}
	})
	w.cluster, err = proc.Start(t.Context(), proc.Config{Binary: path, Dir: w.dir, Secure: true, Shards: 1})
	must(t, err)
	t.Cleanup(w.cluster.Close)
	w.access, err = w.cluster.Client(t.Context(), "operator", "admin")
	must(t, err)
	w.admin, err = client.New(w.access)
	must(t, err)
	t.Cleanup(func() { w.admin.Close() })
	view, err := w.admin.Cluster(t.Context())
	must(t, err)
	w.ca = view.Authority
	w.installPrograms(path)
	return w
}

func (w *world) path(names ...string) string { return filepath.Join(w.dir, filepath.Join(names...)) }

func (w *world) write(path, text string) {
	w.t.Helper()
	must(w.t, os.MkdirAll(filepath.Dir(path), 0o755))
	// No child may inherit the open file, or running it fails with "text file busy".
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	must(w.t, os.WriteFile(path, []byte(text), 0o755))
}

// installPrograms fills the directory at the front of every host's PATH.
func (w *world) installPrograms(quorate string) {
	// `hang NAME` blocks while the trap NAME is set.
	w.write(w.path("bin", "hang"), "#!/bin/sh\n[ -e '"+w.path("traps")+"'/$1 ] && sleep 3600\nexit 0\n")
	// The runner's test command records the commit that it tests, if the tree has no other changes. It
	// fails once when it first sees src/flaky.
	w.write(w.path("bin", "run-tests"), `#!/bin/sh
if [ -e src/kill-merge ] && git log -1 | grep -q Quorate-Task; then hang merge; fi
if [ -e src/flaky ] && mkdir '`+w.path("flaked")+`' 2>/dev/null; then echo 'FAIL: timeout'; exit 1; fi
sh test.sh || exit
[ -n "$(git --no-optional-locks status --porcelain)" ] || git rev-parse HEAD >> '`+w.path("tested")+"'\n")
	must(w.t, os.Symlink(quorate, w.path("bin", "quorate")))
	for name := range standIns {
		program, err := os.Executable()
		if *realAgents != "" {
			program, err = exec.LookPath(filepath.Join(*realAgents, "node_modules", ".bin", name))
		}
		must(w.t, errors.Join(err, os.Symlink(program, w.path("bin", name))))
	}
}

// A host is a user with a home directory, an agent token for the fleet, and a checkout.
type host struct {
	*world
	repo string
	env  []string // the whole environment of its processes
}

// token returns the variable for a new token with one role in the fleet.
func (w *world) token(name, role string) string {
	token, err := w.admin.CreateToken(w.t.Context(), api.NewToken{Name: name, Roles: []string{role}, FleetID: fleet})
	must(w.t, err)
	return "QUORATE_TOKEN=" + token.Token
}

func (w *world) newHost(name string) *host {
	h := &host{world: w, repo: w.path(name, "shop")}
	must(w.t, os.MkdirAll(h.repo, 0o755))
	env, err := scriptmodel.Configure(w.path(name), w.model.url, w.dir)
	must(w.t, err)
	h.env = append(env, "PATH="+w.path("bin")+":"+os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", standInModel+"="+w.model.url+"/stand-in",
		"QUORATE_API="+strings.Join(w.cluster.URLs(), ","), "QUORATE_TLS_CA="+w.ca, w.token(name, "agent"), "QUORATE_PATIENCE=2m")
	w.write(w.path(name, ".gitconfig"), "[user]\nname = Test\nemail = test@example.com\n[init]\ndefaultBranch = main\n")
	return h
}

func (h *host) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	if program == "quorate" {
		program = h.path("bin", program)
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = h.repo, slices.Clone(h.env)
	return cmd
}

// run returns the output of a program in the checkout, which must succeed.
func (h *host) run(program string, args ...string) string {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), timeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := h.command(ctx, program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		h.t.Fatalf("%s %q: %v\n%s%s", program, args, err, out, &stderr)
	}
	return string(out)
}

func (h *host) git(args ...string) string {
	h.t.Helper()
	return strings.TrimSpace(h.run("git", args...))
}

func (h *host) createRepository() {
	for name, text := range h.base {
		h.write(filepath.Join(h.repo, name), text)
	}
	h.git("init")
	h.git("add", ".")
	h.git("commit", "-m", "Open the shop")
}

// add appends tickets to the world's Markdown file, and adds the file again. Only they may become new tasks.
func (h *host) add(tickets []*ticket, flags ...string) {
	h.t.Helper()
	text := "# Tonight\n\n"
	h.tickets = append(h.tickets, tickets...)
	for _, k := range h.tickets {
		text += "- [ ] " + k.title() + "\n  Ticket: " + k.key + "\n"
		h.model.mu.Lock()
		h.model.tickets[k.key] = k
		h.model.mu.Unlock()
	}
	h.write(h.path("backlog.md"), text)
	h.run("quorate", append([]string{"crew", "add", "--file", h.path("backlog.md")}, flags...)...)
	report := h.report()
	for _, k := range tickets {
		k.id = report[k.title()].TaskID
	}
	if len(report) != len(h.tickets) {
		h.t.Fatalf("%d tasks were added, but the backlog is %+v", len(h.tickets), report)
	}
}

// An item is a task in `quorate crew --json`.
type item struct {
	TaskID                                string `json:"task_id"`
	Title, Status, Detail, Branch, Commit string
	Change                                struct{ Flags []struct{ Kind string } }
	Cost                                  struct {
		USD      float64
		Unpriced int `json:"unpriced_turns"`
	}
}

// report returns the backlog's tasks by title.
func (h *host) report() map[string]item {
	h.t.Helper()
	var report struct{ Tasks []item }
	must(h.t, json.Unmarshal([]byte(h.run("quorate", "crew", "--json")), &report))
	items := map[string]item{}
	for _, it := range report.Tasks {
		items[it.Title] = it
	}
	if len(items) != len(report.Tasks) {
		h.t.Fatalf("the backlog has a task twice: %+v", report.Tasks)
	}
	return items
}

// A runner is a process of `quorate crew run`.
type runner struct {
	t    *testing.T
	cmd  *exec.Cmd
	log  string
	mark string // a variable that all of its descendants inherit
	done chan struct{}
}

func (h *host) start(flags ...string) *runner {
	h.runners++
	r := &runner{t: h.t, log: h.path(fmt.Sprintf("runner-%d.log", h.runners)), done: make(chan struct{})}
	r.mark = "BACKLOG_TEST_RUNNER=" + r.log
	log, err := os.Create(r.log)
	must(h.t, err)
	defer log.Close()
	r.cmd = h.command(h.t.Context(), "quorate", append([]string{"crew", "run", "--test", "run-tests", "--into", target}, flags...)...)
	r.cmd.Env, r.cmd.Stdout, r.cmd.Stderr = append(r.cmd.Env, r.mark), log, log
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig is sent when the thread that started the child exits
		defer runtime.UnlockOSThread()
		started <- r.cmd.Start()
		r.cmd.Wait()
		close(r.done)
	}()
	must(h.t, <-started)
	h.t.Cleanup(func() {
		<-r.done
		r.killDescendants()
		if h.t.Failed() || testing.Verbose() {
			h.t.Logf("quorate crew run %s\n%s", strings.Join(flags, " "), proc.LogTail(r.log, 32<<10))
		}
	})
	return r
}

func (r *runner) exited() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// wait waits until the runner and all of its descendants have exited, and returns its exit code.
func (r *runner) wait() int {
	r.t.Helper()
	eventually(r.t, "the runner to exit", r.exited)
	left := r.processes()
	defer func() {
		if len(left) > 0 {
			r.t.Errorf("processes outlived their runner: %v", left)
		}
	}()
	eventually(r.t, "the runner's processes to exit", func() bool { left = r.processes(); return len(left) == 0 })
	return r.cmd.ProcessState.ExitCode()
}

// kill sends SIGKILL to the runner alone.
func (r *runner) kill() {
	r.t.Helper()
	must(r.t, r.cmd.Process.Kill())
	<-r.done
}

func (r *runner) killDescendants() {
	for pid := range r.processes() {
		syscall.Kill(pid, syscall.SIGKILL)
	}
}

// processes returns the command lines of the runner and its descendants, by process ID.
func (r *runner) processes() map[int]string {
	found := map[int]string{}
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range dirs {
		env, _ := os.ReadFile(dir + "/environ") // empty if the process has exited
		if bytes.Contains(env, []byte(r.mark+"\x00")) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			args, _ := os.ReadFile(dir + "/cmdline")
			found[pid] = strings.TrimSpace(strings.ReplaceAll(string(args), "\x00", " "))
		}
	}
	return found
}

// setTrap makes `hang NAME` block, which holds a runner at the point where a test wants to kill it.
func (w *world) setTrap(name string) { w.write(w.path("traps", name), "") }

// killInTrap waits until one of the runners hangs in one of the traps. It removes that trap, kills that
// runner and returns its index.
func (w *world) killInTrap(runners ...*runner) (killed int) {
	w.t.Helper()
	traps, err := os.ReadDir(w.path("traps"))
	must(w.t, err)
	eventually(w.t, "a runner to reach a trap", func() bool {
		for i, r := range runners {
			for _, args := range r.processes() {
				for _, trap := range traps {
					if args == "/bin/sh "+w.path("bin", "hang")+" "+trap.Name() {
						must(w.t, os.Remove(w.path("traps", trap.Name())))
						killed = i
						return true
					}
				}
			}
		}
		if !slices.ContainsFunc(runners, func(r *runner) bool { return !r.exited() }) {
			w.t.Fatalf("the run ended without reaching %v", traps)
		}
		return false
	})
	runners[killed].kill()
	return killed
}
