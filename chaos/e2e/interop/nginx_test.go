//go:build e2e

package interop

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// readTimeout stands in for nginx's default of 60 s, to shorten the idle test. It is above the intervals
// of all keepalives and polls.
const readTimeout = 28 * time.Second

// front is a cluster behind nginx.
type front struct {
	cluster
	cfg   client.Config
	flags []string // for the CLI
	polls bool
}

// upstream returns an upstream block with all nodes.
func upstream(c cluster) string {
	var servers string
	for _, n := range c.Nodes() {
		servers += "server " + n.API + "; "
	}
	return "upstream quorate { " + servers + "}\n"
}

// behind runs nginx. If secure is true, the directives must have it serve TLS with CERT and KEY.
func behind(c cluster, directives string, secure bool) front {
	addr := freeAddr(c.t)
	f := front{cluster: c, cfg: client.Config{URLs: []string{"http://" + addr}}, polls: true}
	if secure {
		cert, key := selfSigned(c.t)
		directives = strings.NewReplacer("CERT", cert, "KEY", key).Replace(directives)
		text, err := os.ReadFile(cert)
		roots := x509.NewCertPool()
		if err != nil || !roots.AppendCertsFromPEM(text) {
			c.t.Fatal(cert, err)
		}
		f.cfg = client.Config{URLs: []string{"https://" + addr}, TLS: &tls.Config{RootCAs: roots},
			Token: strings.TrimSpace(c.admin("token", "create", "--name", "ann", "--role", "admin"))}
		f.flags = []string{"--tls-ca", cert, "--token", f.cfg.Token}
	}
	f.flags = append(f.flags, "--api", f.cfg.URLs[0])
	nginx(c.t, addr, strings.ReplaceAll(directives, "ADDR", addr))
	return f
}

func TestNginxDefaults(t *testing.T) {
	need(t, "nginx")
	c := start(t, proc.Config{})
	f := behind(c, upstream(c)+fmt.Sprintf("server { listen ADDR; location / { proxy_pass http://quorate; proxy_read_timeout %v; } }", readTimeout), false)
	began := time.Now()
	events := f.stream("GET", "/v1/events?verb=cancel&from=start", "")
	events.await(": events follow")
	console := f.stream("GET", "/ui/events", "")
	console.await(": listening")
	cl := f.client()
	waiting, err := cl.Submit(t.Context(), api.TaskSpec{Action: "nobody", Target: "x"})
	if err != nil {
		t.Fatal(err)
	}
	a2a := f.stream("POST", "/a2a", `{"jsonrpc":"2.0","id":1,"method":"SubscribeToTask","params":{"id":"`+waiting.TaskID+`"}}`)
	a2a.await("TASK_STATE_SUBMITTED")
	f.stream("POST", "/mcp", `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`).await("tools")
	tokens := f.stream("GET", "/v1/tasks/"+waiting.TaskID+"/stream", "")
	tokens.await(": alive")
	agent := f.work(cl)
	time.Sleep(time.Until(began.Add(readTimeout + 2*time.Second))) // being idle is the test
	if _, err := cl.Cancel(t.Context(), waiting.TaskID, "enough"); err != nil {
		t.Fatal(err)
	}
	a2a.await("TASK_STATE_CANCELED")
	console.await("event: changed")
	tokens.await("event: end")
	events.await(waiting.TaskID)
	f.finishes(cl, api.TaskSpec{Action: "sh", Target: "x"})
	if log := string(proc.LogTail(agent.Log, 1<<20)); strings.Contains(log, "reconnecting") {
		t.Errorf("the agent lost its session:\n%s", log)
	}
}

func TestNginxTLS(t *testing.T) {
	need(t, "nginx", "openssl")
	for _, listen := range []string{"ssl", "ssl http2"} {
		t.Run(listen, func(t *testing.T) {
			c := start(t, proc.Config{Nodes: 1, Secure: true})
			f := behind(c, upstream(c)+"server { listen ADDR "+listen+"; ssl_certificate CERT; ssl_certificate_key KEY; location / { proxy_pass https://quorate; } }", true)
			f.work(f.client())
			_, errs, err := c.try("", append([]string{"agent", "run", "--id", "x", "--can", "a:b"}, append(f.flags, "--token", "wrong", "--", "true")...)...)
			if err == nil || !strings.Contains(errs, "token") {
				t.Errorf("with a wrong token: %v: %s", err, errs)
			}
		})
	}
}

// The configuration in the manual passes streams.
func TestNginxExample(t *testing.T) {
	need(t, "nginx", "openssl")
	c := start(t, proc.Config{Secure: true})
	page, err := os.ReadFile("../../../docs/operate/reverse-proxy.md")
	if err != nil {
		t.Fatal(err)
	}
	_, conf, _ := strings.Cut(string(page), "```nginx\n")
	conf, _, _ = strings.Cut(conf, "```")
	n := c.Nodes()
	f := behind(c, strings.NewReplacer("n1:7700", n[0].API, "n2:7700", n[1].API, "n3:7700", n[2].API, "listen 443", "listen ADDR", "/etc/ssl/fleet.pem", "CERT",
		"/etc/ssl/fleet.key", "KEY", "/etc/quorate/ca.pem", c.file("ca.pem", c.admin("cluster", "ca"))).Replace(conf), true)
	f.polls = false
	c.admin("cluster", "rotate-key")
	f.work(f.client())
}

func (f front) client() *client.Client {
	cl, err := client.New(f.cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(cl.Close)
	return cl
}

// work checks the CLI's agent, a Go worker and a Submitter, and returns the running agent.
func (f front) work(cl *client.Client) *proc.Process {
	t := f.t
	agent, err := f.Spawn("agent", slices.Concat([]string{"agent", "run", "--id", "sh", "--can", "sh:x"}, f.flags, []string{"--", "sh", "-c", `echo working >&2; if grep -q slow; then sleep 6; fi`})...)
	if err != nil {
		t.Fatal(err)
	}
	id := f.finishes(cl, api.TaskSpec{Action: "sh", Target: "x", Description: "slow", LeaseSeconds: 5}) // needs a renewal
	if out := f.cli(append([]string{"task", "logs", id}, f.flags...)...); !strings.Contains(out, "working") {
		t.Errorf("the task's log: %q", out)
	}
	if log := string(proc.LogTail(agent.Log, 1<<20)); strings.Contains(log, "falling back to long polls") != f.polls {
		t.Errorf("long polls: want %v:\n%s", f.polls, log)
	}
	f.goWorker(cl)
	if urls := cl.URLs(); len(urls) != 1 {
		t.Errorf("the client would bypass the proxy: %q", urls)
	}
	if out := f.cli(append([]string{"ledger", "verify", "--all"}, f.flags...)...); !strings.Contains(out, f.Nodes()[len(f.Nodes())-1].ID) {
		t.Errorf("ledger verify --all:\n%s", out)
	}
	f.cli(append([]string{"backup", filepath.Join(f.Dir(), "a.qbk")}, f.flags...)...)
	return agent
}

func (f front) finishes(cl *client.Client, spec api.TaskSpec) string {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), driver.Timeout)
	defer cancel()
	v, err := cl.Submit(ctx, spec)
	if err != nil {
		f.t.Fatal(err)
	}
	if task, err := cl.Wait(ctx, v.TaskID); err != nil || task.State != "completed" {
		f.t.Fatalf("%+v, %v", task, err)
	}
	return v.TaskID
}

// goWorker submits more than nginx accepts in one request, cancels a running task and drains the worker.
func (f front) goWorker(cl *client.Client) {
	t := f.t
	ctx, cancel := context.WithTimeout(t.Context(), driver.Timeout)
	defer cancel()
	working, drain := context.WithCancel(ctx)
	running, revoked := make(chan string, 9), make(chan error, 9)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer drain()
	worker.Go(func() {
		m := api.Manifest{AgentID: "go", MaxTasks: 4, Capabilities: []api.Capability{{Action: "echo", Target: "x"}, {Action: "block", Target: "x"}}}
		if err := cl.Work(working, m, func(ctx context.Context, task *client.Task) (any, error) {
			if task.Action == "block" {
				running <- task.TaskID
				<-ctx.Done()
				revoked <- context.Cause(ctx)
			}
			return task.Input, task.Progress("almost")
		}); err != nil {
			t.Error(err)
		}
	})
	s := cl.Submitter()
	defer s.Close()
	specs := slices.Repeat([]api.TaskSpec{{Action: "echo", Target: "x", Input: []byte(`"` + strings.Repeat("<", 100_000) + `"`)}}, 8) // JSON escapes each <
	verdicts, err := s.Submit(ctx, append(specs, api.TaskSpec{Action: "block", Target: "x", LeaseSeconds: 3600}))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range verdicts[:len(specs)] {
		if task, err := cl.Wait(ctx, v.TaskID); v.Error != nil || err != nil || task.State != "completed" || len(task.Result) < 100_000 {
			t.Fatalf("%v, %v, %s", v.Error, err, task.State)
		}
	}
	if _, err := cl.Cancel(ctx, <-running, "enough"); err != nil {
		t.Fatal(err)
	}
	select {
	case <-revoked:
	case <-ctx.Done():
		t.Error("the handler was not cancelled")
	}
}

// lines is a streamed response.
type lines struct {
	t    *testing.T
	path string
	*bufio.Scanner
}

func (f front) stream(method, path, body string) lines {
	ctx, cancel := context.WithTimeout(f.t.Context(), 2*driver.Timeout)
	f.t.Cleanup(cancel)
	req, err := http.NewRequestWithContext(ctx, method, f.cfg.URLs[0]+path, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	req.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}, "A2a-Version": {"1.0"}}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { resp.Body.Close() })
	return lines{f.t, path, bufio.NewScanner(resp.Body)}
}

// await reads up to a line that contains text. A proxy that buffered the stream would never deliver it.
func (l lines) await(text string) {
	l.t.Helper()
	var last string
	for l.Scan() {
		if last = l.Text(); strings.Contains(last, text) {
			return
		}
	}
	l.t.Fatalf("%s ended without %q: %v; last line: %s", l.path, text, l.Err(), last)
}
