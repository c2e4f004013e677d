//go:build e2e && !race

package conformance_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func init() {
	scenarios["proxy pages"] = proxyPages
	scenarios["pages at start-up"] = pagesAtStartUp
	scenarios["one-way silence"] = oneWaySilence
	scenarios["token file"] = tokenFile
	scenarios["new login"] = newLogin
}

// serve responds with a page until the worker has got it twice.
func (b *balancer) serve(f *fixture, p page, meanwhile func()) {
	before := b.served.Load()
	b.page.Store(&p)
	defer b.page.Store(nil)
	meanwhile()
	eventually(f.T, "retries after "+p.body, func() bool { return b.served.Load() >= before+2 })
}

func proxyPages(f *fixture) {
	b := f.startBalancer()
	f.startWorker(f.through(b.URL))
	f.startClient(f.direct())
	long := f.begin(job)
	for _, p := range pages {
		c := f.begin(job)
		b.serve(f, p, func() { c.send("save", "saved") })
		c.value()
		b.serve(f, p, func() { c.send("throw", "error") })
		c = f.next("task")
		f.equal("checkpoint after "+p.body, c.Checkpoint, "saved")
		b.serve(f, p, func() { c.send("return", "done") })
		f.expect(c.ID, "done", 2)
	}
	for _, p := range pages {
		b.serve(f, p, b.restart)
		f.finish(f.begin(job), 1)
	}
	f.finish(long, 1)
}

// startDuring starts a worker, and serves a page until the worker has retried.
func (b *balancer) startDuring(f *fixture, status int, env []string) *process {
	const requests = 5 // more than one attempt to connect sends
	before := b.served.Load()
	b.page.Store(&page{status, "<html>back soon</html>"})
	worker := f.startWorker(env)
	eventually(f.T, "retries at start-up", func() bool { return b.served.Load() >= before+requests })
	return worker
}

// A starting worker waits out a server error, but exits at a page that indicates a wrong address.
func pagesAtStartUp(f *fixture) {
	b := f.startBalancer()
	for outage, wrongAddress := range map[int]int{500: 404, 521: 501} {
		worker := b.startDuring(f, outage, f.through(b.URL))
		b.page.Store(&page{wrongAddress, "<html>another site</html>"})
		worker.awaitOutput("another site")
		worker.awaitExit(1)
	}
	b.startDuring(f, 500, f.through(b.URL))
	b.page.Store(nil)
	id := f.submitJob(0)
	f.next("task").send("return", "")
	f.awaitTaskState(id, "completed")
}

// oneWaySilence lets no new connection reach a node, and no ping reach the worker.
func oneWaySilence(f *fixture) {
	b := f.startBalancer()
	f.startWorker(f.through(b.URL))
	f.startClient(f.direct())
	c := f.begin(submission{Kind: "task", Lease: 120})
	eventually(f.T, "the start report", func() bool { return f.task(c.ID).State == "running" })
	b.goSilent()
	f.equal("state", f.task(c.ID).State, "running")
	f.finish(c, 1)
}

func (b *balancer) goSilent() {
	b.silence.Lock()
	defer b.silence.Unlock()
	b.page.Store(&page{503, ""})
	defer b.page.Store(nil)
	time.Sleep(28 * time.Second) // exceeds the session's timeout plus the node's grace period
}

func (f *fixture) newToken() api.Token {
	token, err := f.cluster.admin.CreateToken(f.Context(), api.NewToken{Name: strings.ToLower(f.target), Roles: []string{api.RoleAgent}})
	must(f.T, err)
	return token
}

// mountToken swaps the symbolic link at path for one to a new token, as Kubernetes does.
func (f *fixture) mountToken(path string) api.Token {
	token := f.newToken()
	must(f.T, os.WriteFile(path+token.ID, []byte(token.Token+"\n"), 0o600))
	must(f.T, os.Symlink(path+token.ID, path+".new"))
	must(f.T, os.Rename(path+".new", path))
	return token
}

// rotateLate replaces a token only after the cluster has refused it for a while.
func (f *fixture) rotateLate(old api.Token, path string) {
	must(f.T, f.cluster.admin.RevokeToken(f.Context(), old.ID))
	time.Sleep(3 * time.Second) // exceeds the grace period of a closed session
	f.mountToken(path)
}

func tokenFile(f *fixture) {
	path := filepath.Join(f.TempDir(), "token")
	env := append(f.direct(), "QUORATE_TOKEN=", "QUORATE_TOKEN_FILE="+path)
	f.startWorker(env).awaitOutput(path)
	first := f.mountToken(path)
	f.startWorker(env)
	f.startClient(f.direct())
	c := f.begin(job)
	second := f.mountToken(path)
	must(f.T, f.cluster.admin.RevokeToken(f.Context(), first.ID))
	c.do("save", "saved")
	f.finish(c, 1)
	c = f.begin(job)
	f.rotateLate(second, path)
	f.equal("attempts", f.task(c.ID).Attempts, 1)
	f.equal("state", f.task(c.ID).State == "ready", false)
	f.finish(c, 1)
}

func newLogin(f *fixture) {
	env, saved := f.login()
	original := saved()
	save := func() api.Token {
		token := f.newToken()
		path := filepath.Join(strings.TrimPrefix(env[0], "HOME="), ".config/quorate/logins.json")
		must(f.T, os.WriteFile(path, []byte(strings.ReplaceAll(original, f.cluster.access.Token, token.Token)), 0o600))
		return token
	}
	first := save()
	worker := f.startWorker(env)
	f.startClient(f.direct())
	c := f.begin(job)
	second := save()
	must(f.T, f.cluster.admin.RevokeToken(f.Context(), first.ID))
	f.finish(f.begin(job), 1)
	f.finish(c, 1)
	must(f.T, f.cluster.admin.RevokeToken(f.Context(), second.ID))
	worker.awaitExit(1)
	f.contains("output", worker.printed(), "token_refused")
}

// plainWorkers are shell scripts. Each starts a worker for job:$3, whose tasks end when the file $DONE exists.
var plainWorkers = map[string]string{
	"agent run": `exec "$BINARY" agent run --id "$3" --can "job:$3" -- sh -c 'until [ -e "$DONE" ] || ! kill -0 $PPID; do sleep 0.2; done'`,
	"quorate_worker": `PYTHONPATH=../../python exec python3 -c '
import os, sys, time, quorate_worker
def wait(task):
    while not os.path.exists(os.environ["DONE"]):
        task.check()
        time.sleep(0.2)
quorate_worker.Worker(os.environ["QUORATE_API"], sys.argv[1], ["job:" + sys.argv[1]], wait).run()' "$3"`,
}

// plainWorker runs one task through every fault, for a worker that has no interpreter.
func plainWorker(t *testing.T, c cluster, script string) {
	if strings.Contains(script, "python3") {
		findPython(t)
	}
	f := newFixture(t, c, sdk{argv: []string{"sh", "-c", script, "sh"}})
	b := f.startBalancer()
	path := filepath.Join(t.TempDir(), "token")
	done := filepath.Join(t.TempDir(), "done")
	token := f.mountToken(path)
	b.startDuring(f, 500, []string{"QUORATE_API=" + b.URL, "QUORATE_TOKEN_FILE=" + path, "DONE=" + done, "BINARY=" + *binary, "PATH=" + os.Getenv("PATH")})
	b.page.Store(nil)
	id := f.submitItem("long", nil)
	eventually(t, "the task to start", func() bool { return f.task(id).State == "running" })
	if *balanced {
		b.goSilent()
	}
	for _, p := range pages {
		b.serve(f, p, b.restart)
		sessions := b.sessions.Load()
		finished := b.finished.Load()
		eventually(t, "the worker to return", func() bool { return b.sessions.Load() > sessions || sessions == 0 && b.finished.Load() > finished })
	}
	f.rotateLate(token, path)
	b.serve(f, pages[0], func() {
		b.restart()
		must(t, os.WriteFile(done, nil, 0o600))
	})
	eventually(t, "the task to complete", func() bool { return f.task(id).State == "completed" })
	f.equal("attempts", f.task(id).Attempts, 1)
}
