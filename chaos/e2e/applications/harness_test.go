//go:build e2e

package applications

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

var binary = flag.String("quorate", "", "absolute path of the quorate binary; default a new build")

// timeout limits each wait. It is long enough for a heavily loaded machine.
const timeout = 4 * time.Minute

// A cluster is secure and has three nodes.
type cluster struct {
	*proc.Cluster
	admin     *client.Client
	access    client.Config // of admin
	authority string
}

// checkout is the root of the working tree.
const checkout = "../../.."

func currentBinary(t *testing.T) string {
	if *binary != "" {
		return *binary
	}
	path, err := proc.Build(t.Context(), t.TempDir())
	must(t, err)
	return path
}

func startCluster(t *testing.T, args ...string) cluster {
	return startClusterOf(t, currentBinary(t), args...)
}

func startClusterOf(t *testing.T, path string, args ...string) cluster {
	return startShardedCluster(t, path, 2, args...)
}

func startShardedCluster(t *testing.T, path string, shards int, args ...string) (c cluster) {
	var err error
	c.Cluster, err = proc.Start(t.Context(), proc.Config{Binary: path, Secure: true, Shards: shards, Args: args})
	must(t, err)
	t.Cleanup(c.Close)
	c.access, err = c.Client(t.Context(), "operator", "admin")
	must(t, err)
	c.admin, err = client.New(c.access)
	must(t, err)
	t.Cleanup(func() { c.admin.Close() })
	view, err := c.admin.Cluster(t.Context())
	must(t, err)
	c.authority = view.Authority
	return c
}

// environment returns the variables of an application, with a new token for the fleet.
func (c cluster) environment(t *testing.T, fleet string) []string {
	token, err := c.admin.CreateToken(t.Context(), api.NewToken{Name: "app-" + fleet, Roles: []string{"agent", "submitter"}, FleetID: fleet})
	must(t, err)
	return []string{
		"QUORATE_API=" + strings.Join(c.URLs(), ","), "QUORATE_TOKEN=" + token.Token, "QUORATE_TLS_CA=" + c.authority,
		"HOME=" + t.TempDir(), "PYTHONPATH=" + absolute(t, "../../../node/client/python"), "PYTHONDONTWRITEBYTECODE=1",
	}
}

// get returns the body of a successful response. It retries, as after a change of leader.
func (c cluster) get(t *testing.T, path string) (body []byte) {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: c.access.TLS.Clone()}
	defer transport.CloseIdleConnections()
	eventually(t, "GET "+path, func() bool {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URLs()[0]+path, nil)
		must(t, err)
		request.Header.Set("Authorization", "Bearer "+c.access.Token)
		response, err := transport.RoundTrip(request)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, err = io.ReadAll(response.Body)
		return err == nil && response.StatusCode == http.StatusOK
	})
	return body
}

func (c cluster) submit(t *testing.T, spec api.TaskSpec) string {
	t.Helper()
	verdict, err := c.admin.Submit(t.Context(), spec)
	must(t, err)
	return verdict.TaskID
}

// result waits for a task, which must complete.
func (c cluster) result(t *testing.T, id string) api.Task {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for {
		task, err := c.admin.Task(ctx, id, 10*time.Second)
		if err != nil {
			t.Fatalf("task %s has not finished: %v\n%s", id, err, c.get(t, "/v1/tasks/"+id+"/why"))
		}
		if task.CompletedAt != nil {
			if task.State != "completed" {
				t.Fatalf("task %s (%s:%s) is %s: %s", id, task.Action, task.Target, task.State, task.LastError)
			}
			return task
		}
	}
}

func (c cluster) tasks(t *testing.T, filter api.TaskFilter) (tasks []api.Task) {
	t.Helper()
	for {
		page, err := c.admin.Tasks(t.Context(), filter)
		must(t, err)
		if tasks, filter.Cursor = append(tasks, page.Tasks...), page.NextCursor; filter.Cursor == "" {
			return tasks
		}
	}
}

// A language turns the named programs of a directory into commands. They use the SDK of the source tree at root.
type language func(t *testing.T, root, source string, names ...string) map[string][]string

var languages = map[string]language{
	"python": func(t *testing.T, root, source string, names ...string) map[string][]string {
		python, sdk := findPython(t), absolute(t, filepath.Join(root, "node/client/python"))
		return commands(names, func(name string) []string {
			return []string{"env", "PYTHONPATH=" + sdk, python, absolute(t, filepath.Join(source, name+".py"))}
		})
	},
	"typescript": buildTypeScript,
	"go": func(t *testing.T, root, source string, names ...string) map[string][]string {
		dir := t.TempDir()
		for _, name := range names {
			// Unlike a package, a file may be outside the module that it is built with.
			file := absolute(t, filepath.Join(source, name, "main.go"))
			run(t, root, nil, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", filepath.Join(dir, name), file)
		}
		return commands(names, func(name string) []string { return []string{filepath.Join(dir, name)} })
	},
}

func commands(names []string, command func(name string) []string) map[string][]string {
	all := map[string][]string{}
	for _, name := range names {
		all[name] = command(name)
	}
	return all
}

func findPython(t *testing.T) string {
	out, err := exec.Command("python3", "-c", "import sys, tomllib; print(sys.executable, end='')").Output()
	if err != nil {
		t.Skip("needs Python 3.11") // not part of the Go toolchain
	}
	return string(out)
}

const typeScriptProject = "node/client/typescript/quorate"

// compileTypeScriptSDK compiles the SDK of the source tree at root into out. It returns the paths of the tools.
func compileTypeScriptSDK(t *testing.T, root, out string) (tsc, typeRoots string) {
	tools := absolute(t, filepath.Join(checkout, typeScriptProject, "node_modules"))
	tsc, typeRoots = filepath.Join(tools, ".bin/tsc"), filepath.Join(tools, "@types")
	if _, err := os.Stat(tsc); err != nil {
		t.Skip("needs npm ci in node/client/typescript/quorate") // Node.js is not part of the Go toolchain
	}
	run(t, filepath.Join(root, typeScriptProject), nil, tsc, "--noCheck", "--typeRoots", typeRoots, "--outDir", out)
	return tsc, typeRoots
}

// buildTypeScript compiles the SDK into a directory of its own, because other tests rebuild the checkout's copy.
func buildTypeScript(t *testing.T, root, source string, names ...string) map[string][]string {
	sdk, dir := filepath.Join(root, typeScriptProject), t.TempDir()
	installed := filepath.Join(dir, "node_modules/quorate")
	tsc, typeRoots := compileTypeScriptSDK(t, root, filepath.Join(installed, "dist"))
	copyFile := func(from, to string) {
		b, err := os.ReadFile(from)
		must(t, err)
		must(t, os.WriteFile(to, b, 0o600))
	}
	copyFile(filepath.Join(sdk, "package.json"), filepath.Join(installed, "package.json"))
	must(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"type":"module"}`), 0o600))
	argv := []string{tsc, "--strict", "--skipLibCheck", "--module", "nodenext", "--typeRoots", typeRoots, "--types", "node"}
	files, err := filepath.Glob(filepath.Join(source, "*.ts"))
	must(t, err)
	for _, file := range files {
		copyFile(file, filepath.Join(dir, filepath.Base(file)))
		argv = append(argv, filepath.Base(file))
	}
	run(t, dir, nil, argv...)
	return commands(names, func(name string) []string { return []string{"node", filepath.Join(dir, name+".js")} })
}

// A process is a running worker. Its output is logged if the test fails.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

func start(t *testing.T, argv, env []string) *process {
	var output bytes.Buffer
	p := &process{cmd: exec.Command(argv[0], argv[1:]...), exited: make(chan struct{})}
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = env, &output, &output
	must(t, p.cmd.Start())
	go func() {
		_ = p.cmd.Wait() // every worker is killed
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() && output.Len() > 0 {
			t.Logf("output of %q:\n%.4000s", argv, output.Bytes())
		}
	})
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // fails if it has exited
	<-p.exited
}

// run runs a command that must succeed. A nil environment is inherited.
func run(t *testing.T, dir string, env []string, argv ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = dir, env, time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", argv, err, out)
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !done(); {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
		time.Sleep(50 * time.Millisecond) // polls a state that has no notification
	}
}

func receive[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(timeout):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}

func decode[T any](t *testing.T, b []byte) (v T) {
	t.Helper()
	if err := json.Unmarshal(b, &v); err != nil {
		t.Fatalf("%v: %.200s", err, b)
	}
	return v
}

func encode(v any) json.RawMessage {
	b, _ := json.Marshal(v) // the tests pass only plain values
	return b
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func with(env []string, more ...string) []string { return slices.Concat(env, more) }

func absolute(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
