//go:build e2e

package interop

import (
	"bufio"
	"crypto/tls"

	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// The servers of TestClientRoutes. They run in its network namespace.
const (
	hostIP           = "192.0.2.1"   // not loopback, so that clients may use a proxy for it
	droppedIP        = "203.0.113.1" // direct connections to it time out
	nameServer       = "127.0.0.53"
	silentNameServer = "127.0.0.54"
	proxyPassword    = "s3cret"
)

// serve handles each connection to a new port of all addresses, and returns the port.
func serve(t *testing.T, handle func(net.Conn)) string {
	l, err := net.Listen("tcp4", ":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				handle(conn)
			}()
		}
	}()
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

func splice(conn net.Conn, addr string) {
	upstream, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	go func() {
		io.Copy(upstream, conn)
		upstream.Close()
	}()
	io.Copy(conn, upstream)
}

// serveNames starts a silent name server, and one that resolves only node.test and proxy.test.
func serveNames(t *testing.T) {
	listen := func(ip string) net.PacketConn {
		conn, err := net.ListenPacket("udp", ip+":53")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	listen(silentNameServer)
	conn := listen(nameServer)
	go func() {
		for query := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			conn.WriteTo(answer(query[:n]), from)
		}
	}()
}

// answer returns the response to a DNS query.
func answer(query []byte) []byte {
	const header, typeA, noSuchName = 12, 1, 3
	name, _, _ := strings.Cut(string(query[header:]), "\x00")
	question := query[header : header+len(name)+5]
	response := append([]byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question...)
	switch {
	case name != "\x04node\x04test" && name != "\x05proxy\x04test":
		response[3] |= noSuchName
	case question[len(name)+2] == typeA:
		response[7] = 1 // the number of answers
		response = append(response, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4)
		response = append(response, net.ParseIP(hostIP).To4()...)
	}
	return response
}

// mockProxy is a forward proxy with a fault. It sends all its tunnels to one node.
type mockProxy struct {
	kind, node  string
	tls         *tls.Config
	connections atomic.Int32
}

func (p *mockProxy) handle(conn net.Conn) {
	p.connections.Add(1)
	if p.kind == "https" {
		conn = tls.Server(conn, p.tls)
	}
	r, err := http.ReadRequest(bufio.NewReader(conn))
	switch {
	case err != nil:
		return
	case p.kind == "hanging":
		io.Copy(io.Discard, conn)
		return
	case p.kind == "refusing" || r.Method != http.MethodConnect:
		io.WriteString(conn, "HTTP/1.1 403 Forbidden\r\n\r\n")
		return
	}
	io.WriteString(conn, "HTTP/1.1 200 Connection established\r\n\r\n")
	switch p.kind {
	case "intercepting":
		io.Copy(io.Discard, tls.Server(conn, p.tls))
	case "blocking":
		http.ReadRequest(bufio.NewReader(conn))
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
	default:
		splice(conn, p.node)
	}
}

// withFile returns a command line that runs with text in place of a system file.
func withFile(t *testing.T, path, text string, command ...string) []string {
	return append([]string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" ` + path + ` && exec "$@"`, tempFile(t, text)}, command...)
}

func tempFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// tinyproxy starts a proxy that needs a password, and that alone resolves hidden.test. It returns its port.
func tinyproxy(t *testing.T) string {
	addr := freeAddr(t)
	_, port, _ := net.SplitHostPort(addr)
	conf := tempFile(t, "Port "+port+"\nTimeout 600\nMaxClients 100\nBasicAuth ann "+proxyPassword+"\n")
	command := withFile(t, "/etc/hosts", hostIP+" hidden.test\n", "tinyproxy", "-d", "-c", conf)
	daemon(t, addr, command[0], command[1:]...)
	return port
}
