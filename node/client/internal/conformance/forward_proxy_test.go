//go:build e2e && !race

package conformance_test

import (
	"bufio"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/quorate/quorate/node/api"
)

// Loopback is never proxied, so these scenarios reach a node under this machine's host name. TestClientRoutes in
// chaos/e2e/interop has the cases that need a network namespace or a real proxy.
func init() {
	scenarios["proxy tunnel"] = proxyTunnel
	scenarios["proxy bypass"] = proxyBypass
	scenarios["useless proxy"] = uselessProxy
	scenarios["proxy password"] = wrongProxyPassword
}

const proxyUser = "ann:secret"

// serve runs handle for each connection to a new port of host, and returns the address.
func (f *fixture) serve(host string, handle func(net.Conn)) string {
	listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil && host != "127.0.0.1" {
		f.Skipf("needs a host name that resolves to this machine: %v", err)
	}
	must(f.T, err)
	var handlers sync.WaitGroup
	handlers.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			handlers.Go(func() {
				defer conn.Close()
				handle(conn)
			})
		}
	})
	f.Cleanup(func() { // the processes, which start later, have ended and closed their connections
		listener.Close()
		handlers.Wait()
	})
	_, port, err := net.SplitHostPort(listener.Addr().String())
	must(f.T, err)
	return net.JoinHostPort(host, port)
}

func (f *fixture) hostName() string {
	name, err := os.Hostname()
	must(f.T, err)
	if strings.Contains(name, "localhost") {
		f.Skip("needs a host name other than localhost")
	}
	return strings.ToLower(name)
}

// countingWriter adds the number of bytes written to a counter.
type countingWriter struct{ bytes *atomic.Int64 }

func (w countingWriter) Write(b []byte) (int, error) {
	w.bytes.Add(int64(len(b)))
	return len(b), nil
}

// spliceToNode connects conn with a node until either side closes, and copies both directions to seen.
func (f *fixture) spliceToNode(conn net.Conn, seen io.Writer) {
	node, err := net.Dial("tcp", f.cluster.Nodes()[0].API)
	if err != nil {
		f.Error(err)
		return
	}
	var upstream sync.WaitGroup
	upstream.Go(func() {
		_, _ = io.Copy(node, io.TeeReader(conn, seen)) // any end closes the tunnel
		node.Close()
	})
	_, _ = io.Copy(conn, io.TeeReader(node, seen)) // likewise
	conn.Close()
	upstream.Wait()
}

// reachableNode returns an address of a node that works without a proxy.
func (f *fixture) reachableNode() string {
	return f.serve(f.hostName(), func(conn net.Conn) { f.spliceToNode(conn, io.Discard) })
}

// firewalledNode returns an address that resets direct connections.
func (f *fixture) firewalledNode() string {
	return f.serve(f.hostName(), func(conn net.Conn) {
		_, _ = conn.Read(make([]byte, 1)) // closing with the rest of the handshake unread causes a reset
	})
}

// A forwardProxy sends every tunnel of proxyUser to a node.
type forwardProxy struct {
	addr               string
	connections, bytes atomic.Int64
}

func (f *fixture) startForwardProxy() *forwardProxy {
	p := new(forwardProxy)
	p.addr = f.serve("127.0.0.1", func(conn net.Conn) {
		p.connections.Add(1)
		r, err := http.ReadRequest(bufio.NewReader(conn))
		switch {
		case err != nil: // the client has chosen another route
		case r.Method != http.MethodConnect:
			f.Errorf("the proxy got %s %s, want CONNECT", r.Method, r.URL)
		case r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(proxyUser)):
			_, _ = io.WriteString(conn, "HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
		default:
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
			f.spliceToNode(conn, countingWriter{&p.bytes})
		}
	})
	return p
}

// viaProxy returns variables that name one node and a proxy.
func (f *fixture) viaProxy(node, user, proxy string) []string {
	return append(f.direct(), "QUORATE_API=https://"+node, "HTTPS_PROXY=http://"+user+"@"+proxy)
}

// runCommandAgent completes a task with quorate agent run, which uses a stream of Client.Work. Only the Go SDK's
// scenarios do that.
func (f *fixture) runCommandAgent(env []string) {
	if f.sdk.name != "go" {
		return
	}
	cmd := exec.CommandContext(f.Context(), *binary, "agent", "run", "--can", "echo:"+f.target, "--", "cat")
	cmd.Env = append(env, "HOME="+f.TempDir(), "PATH="+os.Getenv("PATH"), "QUORATE_ID="+f.target)
	must(f.T, cmd.Start())
	defer func() {
		_ = cmd.Process.Kill() // fails if it has exited
		_ = cmd.Wait()         // reports the signal
	}()
	v, err := f.cluster.admin.Submit(f.Context(), api.TaskSpec{Action: "echo", Target: f.target})
	must(f.T, err)
	f.awaitTaskState(v.TaskID, "completed")
}

// Tasks, streams and files pass a proxy that is the only route.
func proxyTunnel(f *fixture) {
	const fileBytes = 1_200_000 // which the scenario files uploads and downloads
	proxy := f.startForwardProxy()
	env := f.viaProxy(f.firewalledNode(), proxyUser, proxy.addr)
	f.startBoth(env)
	f.finish(f.begin(job), 1)
	streams(f)
	files(f)
	if got := proxy.bytes.Load(); got < 2*fileBytes {
		f.Errorf("the proxy carried %d bytes, want at least %d", got, 2*fileBytes)
	}
	f.runCommandAgent(env)
}

// The worker's node is on loopback, and the client's is in NO_PROXY. Then they change places.
func proxyBypass(f *fixture) {
	proxy := f.startForwardProxy()
	loopback := f.viaProxy(f.cluster.Nodes()[0].API, proxyUser, proxy.addr)
	excluded := append(f.viaProxy(f.reachableNode(), proxyUser, proxy.addr), "NO_PROXY=example.com,"+f.hostName())
	for _, env := range [][2][]string{{loopback, excluded}, {excluded, loopback}} {
		worker := f.startWorker(env[0])
		f.startClient(env[1])
		f.finish(f.begin(job), 1)
		must(f.T, worker.cmd.Process.Signal(syscall.SIGTERM))
		receive(f.T, "the worker to exit", worker.exited)
		f.runCommandAgent(env[0])
	}
	f.equal("connections to the proxy", proxy.connections.Load(), int64(0))
}

// A program that reaches its cluster directly works although the variable names a proxy that refuses it or hangs.
func uselessProxy(f *fixture) {
	node, refusing := f.reachableNode(), f.startForwardProxy()
	hanging := f.serve("127.0.0.1", func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
	f.startWorker(f.viaProxy(node, proxyUser, hanging))
	f.startClient(f.viaProxy(node, "ann:wrong", refusing.addr))
	f.finish(f.begin(job), 1)
	streams(f)
	f.equal("the proxy was tried", refusing.connections.Load() > 0, true)
	f.runCommandAgent(f.viaProxy(node, proxyUser, hanging))
}

// The error names the proxy's credentials as the only remedy, and does not show them.
func wrongProxyPassword(f *fixture) {
	worker := f.startWorker(f.viaProxy(f.firewalledNode(), "ann:mistyped", f.startForwardProxy().addr))
	worker.awaitOutput("CONNECT returned status 407")
	out := worker.printed()
	for _, unwanted := range []string{"TLS inspection", "NO_PROXY", "mistyped"} {
		if strings.Contains(out, unwanted) {
			f.Errorf("the output contains %q", unwanted)
		}
	}
	f.contains("output", out, "check USER:PASSWORD in HTTPS_PROXY")
}
