package web

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/problem"
)

// hostsFile maps names to addresses, this machine's own among them.
const hostsFile = "/etc/hosts"

// containerHosts are what containers call the machine they run on. No public
// DNS answers for .internal.
var containerHosts = []string{"host.docker.internal", "host.containers.internal"}

// AnyHost in Config.Hosts accepts every name.
const AnyHost = "*"

// loopback marks the context of plain connections to a loopback address.
type loopback struct{}

// ConnContext is the http.Server's: what it notes of a connection says which
// requests [New]'s handler accepts under this machine's names only.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	ctx = withLastAlive(ctx)
	if in, ok := c.(interface{ Unwrap() net.Conn }); ok {
		c = in.Unwrap()
	}
	if _, ok := c.(*tls.Conn); ok {
		return ctx
	}
	if a, ok := c.LocalAddr().(*net.TCPAddr); !ok || !a.IP.IsLoopback() {
		return ctx
	}
	return context.WithValue(ctx, loopback{}, true)
}

// knownHosts refuses requests to a loopback address under a name that is not
// this machine's. The owner of a web page can have its name point to 127.0.0.1
// once the page is loaded (DNS rebinding): page and node are one origin then, and
// only the Host header tells. Over TLS the certificate keeps such names out.
func (s *server) knownHosts(next http.Handler) http.Handler {
	names := append(machineNames(), containerHosts...)
	for _, h := range s.cfg.Hosts {
		names = append(names, hostName(h))
	}
	if slices.Contains(names, AnyHost) {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(loopback{}) == nil || known(hostName(r.Host), names) {
			next.ServeHTTP(w, r)
			return
		}
		clear(w.Header()) // what was to be told to clients
		w.Header().Set("X-Request-Id", requestID(r))
		s.fail(w, problem.ForeignHost(excerpt([]byte(r.Host))))
	})
}

// known says that a host is an address, which no web page can have point
// elsewhere, or one of names.
func known(host string, names []string) bool {
	return strings.Trim(host, "0123456789.") == "" || strings.Contains(host, ":") ||
		host == "localhost" || strings.HasSuffix(host, ".localhost") || slices.Contains(names, host)
}

// hostName is a Host header without port, brackets and the root's dot, in lower
// case.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

// machineNames are this machine's.
func machineNames() []string {
	own, err := os.Hostname()
	if err != nil {
		return nil // localhost remains
	}
	f, err := os.Open(hostsFile)
	if err != nil {
		return []string{strings.ToLower(own)} // not every system has one
	}
	defer f.Close()
	return namesBeside(own, f)
}

// namesBeside are own and what the lines of a hosts file call the machine
// beside it, or beside localhost. Other lines may be about anybody.
func namesBeside(own string, hosts io.Reader) []string {
	own = strings.ToLower(own)
	names := []string{own}
	for lines := bufio.NewScanner(hosts); lines.Scan(); {
		line, _, _ := strings.Cut(strings.ToLower(lines.Text()), "#")
		if f := strings.Fields(line); len(f) > 2 && (slices.Contains(f[1:], own) || slices.Contains(f[1:], "localhost")) {
			names = append(names, f[1:]...)
		}
	}
	return names
}
