//go:build e2e && !race

package conformance_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

// startLossyProxy forwards requests to a node, but closes the connection in place of the first
// response to each distinct write, and of the first response with each task's lease. While silent is
// set, it forwards nothing.
func (f *fixture) startLossyProxy(silent *atomic.Bool) string {
	node, err := url.Parse(f.cluster.URLs()[1])
	must(f.T, err)
	var seen sync.Map
	first := func(key string) bool {
		_, loaded := seen.LoadOrStore(key, true)
		return !loaded
	}
	proxy := httputil.NewSingleHostReverseProxy(node)
	proxy.Transport, proxy.ErrorLog = &http.Transport{TLSClientConfig: f.cluster.access.TLS.Clone()}, log.New(io.Discard, "", 0)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the node rejects a truncated body
		r.Body = io.NopCloser(bytes.NewReader(body))
		w.Header().Set("Via", "1.1 test")
		operation := path.Base(r.URL.Path)
		switch {
		case silent.Load():
			<-r.Context().Done()
		case operation == "leases":
			response := httptest.NewRecorder()
			proxy.ServeHTTP(response, r)
			if _, rest, ok := strings.Cut(response.Body.String(), `"task_id":"`); ok && first(strings.Split(rest, `"`)[0]) {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(response.Code)
			_, _ = response.Body.WriteTo(w)
		case r.Method != http.MethodGet && operation != "session" && first(r.URL.String()+string(body)):
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		default:
			proxy.ServeHTTP(w, r)
		}
	}))
	f.Cleanup(server.Close)
	return server.URL
}

func lostResponses(f *fixture) {
	var silent atomic.Bool
	f.startWorker(f.through(f.startLossyProxy(&silent)))
	f.startClient(f.through(f.startLossyProxy(new(atomic.Bool))))
	checkpointsAndLogs(f)
	reservations(f)
	f.finish(f.begin(submission{Kind: "effect"}), 1)
	page, err := f.cluster.admin.Tasks(f.Context(), api.TaskFilter{Target: f.target})
	must(f.T, err)
	f.equal("tasks", len(page.Tasks), 5)

	c := f.begin(submission{Kind: "task", Lease: 6})
	c.block("await_stop")
	silent.Store(true)
	f.contains("reason", c.value(), "no node acknowledged a renewal")
}

// nginxConfig has only the settings that running without root needs.
const nginxConfig = `daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
	access_log off;
	client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	server { listen %s; location / { proxy_pass %s; } }
}`

func behindNginx(f *fixture) {
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		f.Skip("needs nginx")
	}
	addrs, err := proc.Addrs(1)
	must(f.T, err)
	dir := f.TempDir()
	must(f.T, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, nginxConfig, addrs[0], f.cluster.URLs()[2]), 0o600))
	env := f.through("http://" + addrs[0])
	f.startBoth(env).awaitOutput(addrs[0]) // it logs why it cannot connect, and keeps trying
	cmd := exec.Command(nginx, "-p", dir, "-e", "stderr", "-c", "nginx.conf")
	must(f.T, cmd.Start())
	f.Cleanup(func() {
		_ = cmd.Process.Kill() // fails if it has exited
		_ = cmd.Wait()         // reports the signal
	})
	for _, step := range []func(*fixture){outcomes, checkpointsAndLogs, cancellation, reservations, verifiedEffects} {
		step(f)
	}
	must(f.T, f.begin(submission{Kind: "task", Lease: 10}).process.cmd.Process.Kill()) // behind a proxy, the task waits for its lease to expire
	f.startWorker(env)
	f.finish(f.next("task"), 2)
}

// No request reaches a server that the pinned CA has not certified, even if it presents that CA's certificate.
func untrustedServers(f *fixture) {
	conn, err := tls.Dial("tcp", f.cluster.Nodes()[0].API, f.cluster.access.TLS)
	must(f.T, err)
	ca := conn.ConnectionState().PeerCertificates[1].Raw
	conn.Close()
	for _, sendCA := range []bool{false, true} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { f.Error("an untrusted server got a request") }))
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		server.StartTLS()
		f.Cleanup(server.Close)
		if own := &server.TLS.Certificates[0]; sendCA {
			own.Certificate = append(own.Certificate, own.Certificate[0], ca)
		}
		worker := f.startWorker(append(f.direct(), "QUORATE_API="+server.URL))
		worker.awaitExit(1)
		f.contains("output", worker.printed(), "untrusted_node")
	}
	worker := f.startWorker(append(f.direct(), "QUORATE_TOKEN=wrong"))
	worker.awaitExit(1)
	f.contains("output", worker.printed(), "token_refused")

	// A saved token is not sent to an address that was not saved with it.
	env, _ := f.login()
	tokens := make(chan string, 64)
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens <- r.Header.Get("Authorization")
		w.WriteHeader(http.StatusNotFound)
	}))
	f.Cleanup(other.Close)
	f.startWorker(append(env, "QUORATE_API="+other.URL)).awaitExit(1)
	f.equal("token", receive(f.T, "a request", tokens), "")
}

// clusterFaults rotates the key twice and kills the only node that the programs were told about,
// while each has an effect in progress. Every later connection must follow the new chain.
func clusterFaults(t *testing.T, c cluster, sdks []sdk) {
	type subject struct {
		*fixture
		effect *call
		saved  func() string
	}
	var subjects []subject
	for _, s := range sdks {
		f := newFixture(t, c, s)
		env, saved := f.login()
		f.startWorker(f.direct())
		f.startClient(env)
		subjects = append(subjects, subject{f, f.begin(submission{Kind: "effect"}), saved})
	}
	var rotation api.KeyRotation
	var err error
	for range 2 {
		rotation, err = c.admin.RotateKey(t.Context())
		must(t, err)
		eventually(t, "the rotation to finish", func() bool {
			now, err := c.admin.KeyRotation(t.Context())
			return err == nil && now.Authority == rotation.Authority && now.Stage == api.KeyDone
		})
	}
	for _, s := range subjects {
		s.client.send("result", s.effect.ID)
	}
	c.Nodes()[0].Kill()
	for _, s := range subjects {
		t.Log(s.sdk.name)
		s.effect.do("save", "paid")
		s.effect.send("return", "receipt")
		s.equal("result", s.client.value(), "receipt")
		s.equal("attempts", s.task(s.effect.ID).Attempts, 1)
		s.contains("saved login", s.saved(), rotation.Authority)
		s.startClient(append(s.direct(), "QUORATE_API="+strings.Join(c.URLs(), ","))) // a new process with the first fingerprint
		s.finish(s.begin(job), 1)
	}
}
