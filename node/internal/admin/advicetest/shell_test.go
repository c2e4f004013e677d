//go:build e2e

package advicetest_test

// The command is a real process, but the cluster runs in a bubble, whose time stops while one of its goroutines waits
// for the outside. So goroutines outside the bubble do all the waiting, and pass events to the test's goroutine, which
// also advances virtual time. The command reaches the cluster only through the shell's listeners.

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
)

// tick is the real and the virtual time of one step while a command runs.
const tick = 5 * time.Millisecond

// chunk is data that a command has sent; nil data means that it has closed the connection.
type chunk struct {
	from net.Conn
	data []byte
}

type shell struct {
	dir     string // the home and working directory
	tcpAddr string // forwards to the first running node, without adding TLS
	chunks  chan chunk
	started chan *exec.Cmd
	exited  chan error
	ticker  *time.Ticker
}

// newShell must be called outside the bubble.
func newShell(t *testing.T, binary string) *shell {
	dir := must(os.MkdirTemp("", "advice"))(t) // a socket's path must be short
	tcp := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	sh := &shell{dir, tcp.Addr().String(), make(chan chunk), make(chan *exec.Cmd), make(chan error, 1), time.NewTicker(tick)}
	if err := os.Symlink(binary, filepath.Join(dir, "quorate")); err != nil {
		t.Fatal(err)
	}
	unix := must(net.Listen("unix", filepath.Join(dir, "api")))(t)
	var running sync.WaitGroup
	for _, listener := range []net.Listener{unix, tcp} {
		running.Go(func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				running.Go(func() { sh.read(conn, t.Context().Done()) })
			}
		})
	}
	running.Go(func() {
		for cmd := range sh.started {
			sh.exited <- cmd.Wait()
		}
	})
	t.Cleanup(func() {
		unix.Close()
		tcp.Close()
		close(sh.started)
		running.Wait()
		os.RemoveAll(dir)
	})
	return sh
}

func (sh *shell) read(conn net.Conn, done <-chan struct{}) {
	defer conn.Close()
	buffer := make([]byte, 32<<10)
	for open := true; open; {
		next := chunk{from: conn}
		n, err := conn.Read(buffer)
		open = err == nil
		if open {
			next.data = bytes.Clone(buffer[:n])
		}
		select {
		case sh.chunks <- next:
		case <-done:
			return
		}
	}
}

// run runs a command line until it exits, or until finished returns true. It returns both outputs.
func (sh *shell) run(c *nodetest.Cluster, line string, finished func() bool) (string, error) {
	t := c.T()
	output := must(os.CreateTemp(sh.dir, "output"))(t)
	defer output.Close()
	cmd := exec.Command("sh", "-c", "exec "+line)
	cmd.Dir = sh.dir
	cmd.Env = []string{"HOME=" + sh.dir, "QUORATE_ACTOR=operator", "PATH=" + sh.dir + ":" + os.Getenv("PATH"),
		"QUORATE_API=unix:" + filepath.Join(sh.dir, "api"), "QUORATE_TOKEN=" + c.AdminToken}
	cmd.Stdout, cmd.Stderr = output, output
	if err := cmd.Start(); err != nil {
		return "", err
	}
	defer cmd.Process.Kill()
	sh.started <- cmd
	host, links := c.NewHost(), map[net.Conn]net.Conn{}
	defer host.CloseConns()
	for stopped := false; ; {
		select {
		case x := <-sh.chunks:
			if links[x.from] == nil && x.data == nil { // from an earlier command
				continue
			}
			if links[x.from] == nil {
				links[x.from] = connect(c, host, x.from)
			}
			if _, err := links[x.from].Write(x.data); err != nil || x.data == nil {
				links[x.from].Close()
			}
		case <-sh.ticker.C:
			c.Advance(tick)
			if !stopped && finished != nil && finished() {
				stopped = cmd.Process.Kill() == nil
			}
		case err := <-sh.exited:
			if stopped {
				err = nil
			}
			return string(must(os.ReadFile(output.Name()))(t)), err
		}
	}
}

// connect opens a connection to the first running node, and copies its responses to the command.
func connect(c *nodetest.Cluster, host *nodetest.Host, command net.Conn) net.Conn {
	t := c.T()
	address := must(url.Parse(c.Running()[0].URL))(t)
	conn := must(host.Dial(t.Context(), "tcp", address.Host))(t)
	if c.TLS != nil && command.LocalAddr().Network() == "unix" {
		config := c.TLS.Clone()
		config.ServerName = address.Hostname()
		config.NextProtos = nil
		conn = tls.Client(conn, config)
	}
	go func() { // ends with conn; the bubble waits for it
		_, _ = io.Copy(command, conn)
		_ = command.(interface{ CloseWrite() error }).CloseWrite()
	}()
	return conn
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}
