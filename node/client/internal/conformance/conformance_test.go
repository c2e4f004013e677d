//go:build e2e && !race

package conformance_test

import (
	"crypto/rand"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

var goAgent = flag.String("go-agent", "", "absolute path of a build of the Go interpreter; default a new build")

var binary = flag.String("quorate", "", "absolute path of the quorate binary; default a new build")

// A cluster is secure and has three nodes.
type cluster struct {
	*proc.Cluster
	admin     *client.Client
	access    client.Config // has the roles agent and submitter
	authority string        // before any rotation
}

func startCluster(t *testing.T, env ...string) (c cluster) {
	var err error
	if *binary == "" {
		*binary, err = proc.Build(t.Context(), t.TempDir())
		must(t, err)
		t.Cleanup(func() { *binary = "" })
	}
	c.Cluster, err = proc.Start(t.Context(), proc.Config{Binary: *binary, Secure: true, Shards: 4, Args: []string{"--auto-approve", "pay:*"}, Env: env})
	must(t, err)
	t.Cleanup(c.Close)
	cfg, err := c.Client(t.Context(), "ann", "admin", "approver")
	must(t, err)
	c.admin, err = client.New(cfg)
	must(t, err)
	c.access, err = c.Client(t.Context(), "app", "agent", "submitter")
	must(t, err)
	view, err := c.admin.Cluster(t.Context())
	must(t, err)
	c.authority = view.Authority
	return c
}

// A fixture is one scenario's view of an SDK and the cluster. Its capabilities have their own target.
type fixture struct {
	*testing.T
	cluster cluster
	sdk     sdk
	target  string
	calls   chan *call // of every worker
	client  *call

	programs programs
	world    *world // if set, it responds to the functions of steps and to children
	shop     shop   // likewise, for its orders
}

func newFixture(t *testing.T, c cluster, s sdk) *fixture {
	return &fixture{T: t, cluster: c, sdk: s, target: rand.Text(), calls: make(chan *call, 64)}
}

// maxScenarios run at once. With more, the starting interpreters starve the nodes on a small machine.
const maxScenarios = 12

func TestConformance(t *testing.T) {
	var mu sync.Mutex
	var sdks []sdk
	var running sync.WaitGroup // the subtests mostly wait, so they are not limited by -parallel
	for name, install := range installers {
		dir := t.TempDir()
		running.Go(func() {
			t.Run("install/"+name, func(t *testing.T) {
				s := install(t, dir)
				s.name = name
				mu.Lock()
				defer mu.Unlock()
				sdks = append(sdks, s)
			})
		})
	}
	c := startCluster(t)
	running.Wait()
	turns := make(chan struct{}, maxScenarios)
	start := func(name string, test func(*testing.T)) {
		turns <- struct{}{}
		running.Go(func() {
			defer func() { <-turns }()
			t.Run(name, test)
		})
	}
	for name, script := range plainWorkers {
		start("plain worker/"+name, func(t *testing.T) { plainWorker(t, c, script) })
	}
	if len(sdks) > 0 {
		start("relay", func(t *testing.T) { relay(t, c, sdks) })
		start("revisions under format 8", func(t *testing.T) { revisionsUnderFormat8(t, sdks) })
	}
	for _, name := range slices.Sorted(maps.Keys(scenarios)) {
		for _, s := range sdks {
			start(name+"/"+s.name, func(t *testing.T) { scenarios[name](newFixture(t, c, s)) })
		}
	}
	running.Wait()
	for _, s := range sdks { // after the other scenarios, whose load would let its short leases expire
		start("failed workflows/"+s.name, func(t *testing.T) { failedWorkflows(newFixture(t, c, s)) })
	}
	running.Wait()
	t.Run("key rotation and node kill", func(t *testing.T) { clusterFaults(t, c, sdks) })
}

// direct returns variables that name only the first node, so failover depends on discovery.
func (f *fixture) direct() []string {
	return []string{"QUORATE_API=" + f.cluster.URLs()[0], "QUORATE_TOKEN=" + f.cluster.access.Token, "QUORATE_TLS_CA=" + f.cluster.authority}
}

// through returns variables for a proxy without TLS.
func (f *fixture) through(url string) []string {
	return []string{"QUORATE_API=" + url, "QUORATE_TOKEN=" + f.cluster.access.Token}
}

// login runs quorate login in a new directory, and returns the variables that select it.
func (f *fixture) login() (env []string, saved func() string) {
	home := f.TempDir()
	cmd := exec.Command(*binary, "login", f.cluster.URLs()[0], "--authority", f.cluster.authority)
	cmd.Env, cmd.Stdin = []string{"HOME=" + home}, strings.NewReader(f.cluster.access.Token)
	if out, err := cmd.CombinedOutput(); err != nil {
		f.Fatalf("quorate login: %v\n%s", err, out)
	}
	return cmd.Env, func() string {
		b, err := os.ReadFile(filepath.Join(home, ".config/quorate/logins.json"))
		must(f.T, err)
		return string(b)
	}
}

func (f *fixture) startWorker(env []string) *process { return f.start("worker", f.calls, env) }

func (f *fixture) startClient(env []string) {
	calls := make(chan *call, 1)
	f.start("client", calls, env)
	f.client = receive(f.T, "the client to start", calls)
}

// startBoth starts a worker and a client.
func (f *fixture) startBoth(env []string) *process {
	worker := f.startWorker(env)
	f.startClient(env)
	return worker
}

// A submission is the argument of a client's submit instruction. Times are in seconds.
type submission struct {
	Kind    string  `json:"kind"`
	Item    string  `json:"item"`
	Key     string  `json:"key,omitempty"`
	Lease   float64 `json:"lease,omitempty"`
	Timeout float64 `json:"attempt_timeout,omitempty"`

	Customer string `json:"customer,omitempty"`
}

// begin submits a task and returns the call of its handler.
func (f *fixture) begin(s submission) *call {
	f.Helper()
	id := f.client.do("submit", s)
	if strings.HasPrefix(id, "error") {
		f.Fatal(id)
	}
	c := f.next(strings.Replace(s.Kind, "limited", "task", 1)) // they share a handler
	f.equal("task", c.ID, id)
	f.equal("input", c.Item, s.Item)
	return c
}

// next returns the next call of any handler, which must be of the given kind.
func (f *fixture) next(kind string) *call {
	f.Helper()
	c := receive(f.T, "a call of the "+kind+" handler", f.calls)
	f.equal("handler", c.Kind, kind)
	return c
}

// finish completes a task and checks the result that the client gets, and the number of attempts.
func (f *fixture) finish(c *call, attempts int) {
	f.Helper()
	c.send("return", "done ✓")
	f.expect(c.ID, "done ✓", attempts)
}

func (f *fixture) expect(id, result string, attempts int) {
	f.Helper()
	f.equal("result", f.client.do("result", id), result)
	f.equal("attempts", f.task(id).Attempts, attempts)
}

func (f *fixture) task(id string) api.Task {
	f.Helper()
	task, err := f.cluster.admin.Task(f.Context(), id, 0)
	must(f.T, err)
	return task
}

func (f *fixture) equal(what string, got, want any) {
	f.Helper()
	if got != want {
		f.Fatalf("%s: got %.200s, want %.200s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (f *fixture) contains(what, got, want string) {
	f.Helper()
	if !strings.Contains(got, want) {
		f.Fatalf("%s: %q does not contain %q", what, got, want)
	}
}
