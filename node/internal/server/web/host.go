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

	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/problem"
)

// hostsFile is the source of this machine's aliases.
const hostsFile = "/etc/hosts"

// containerHosts are the names that containers use for their host. Public DNS does not resolve
// .internal.
var containerHosts = []string{"host.docker.internal", "host.containers.internal"}

// AnyHost is the entry for Config.Hosts that accepts every host name.
const AnyHost = "*"

// loopback is the context key that marks a non-TLS connection to a loopback address.
type loopback struct{}

// ConnContext is the http.Server.ConnContext function for the handler returned by [New]. It marks
// the connections whose Host header must name this machine.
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

// knownHosts prevents DNS rebinding by rejecting loopback requests whose Host header does not name
// this machine. An attacker can point a loaded page's domain at 127.0.0.1, which makes the node
// same-origin, and only the Host header reveals this. Over TLS, certificate verification prevents
// the attack.
func (s *server) knownHosts(next http.Handler) http.Handler {
	names := append(machineNames(), containerHosts...)
	for _, h := range s.cfg.Hosts {
		names = append(names, hostName(h))
	}
	if slices.Contains(names, AnyHost) {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(loopback{}) == nil || pki.Encrypted(r) || known(hostName(r.Host), names) || upstreamName(r) {
			next.ServeHTTP(w, r)
			return
		}
		clear(w.Header()) // do not leak headers meant for real clients
		w.Header().Set("X-Request-Id", requestID(r))
		s.fail(w, problem.ForeignHost.Errorf("host %s is not a name of this machine; the request was rejected to prevent DNS rebinding", excerpt([]byte(r.Host))))
	})
}

// upstreamName reports whether r's Host is the name of a reverse proxy's upstream group, which nginx sends
// by default. No browser uses HTTP/1.0, and a name without a dot is not in the public DNS, so it is not
// an attacker's name that a proxy passed on either.
func upstreamName(r *http.Request) bool {
	return !r.ProtoAtLeast(1, 1) && !strings.Contains(r.Host, ".")
}

// known reports whether host is an IP address (which cannot be rebound), a localhost name or a listed name.
func known(host string, names []string) bool {
	return strings.Trim(host, "0123456789.") == "" || strings.Contains(host, ":") ||
		host == "localhost" || strings.HasSuffix(host, ".localhost") || slices.Contains(names, host)
}

// hostName returns a Host header in lower case, without its port, brackets or trailing dot.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

// machineNames returns this machine's host name and its aliases.
func machineNames() []string {
	own, err := os.Hostname()
	if err != nil {
		return nil // localhost is still accepted
	}
	f, err := os.Open(hostsFile)
	if err != nil {
		return []string{strings.ToLower(own)} // not every system has a hosts file
	}
	defer f.Close()
	return hostAliases(own, f)
}

// hostAliases returns this machine's host name (own) and the names that share a hosts file line with that
// name or with localhost. Other lines may describe other machines.
func hostAliases(own string, hosts io.Reader) []string {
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
