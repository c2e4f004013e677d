//go:build e2e

package interop

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api/authority"
)

const (
	sdks        = "../../../node/client/"
	isolatedEnv = "QUORATE_TEST_ISOLATED" // set in the network namespace of TestClientRoutes
)

// routeCase is a row of the table that all SDKs share. Clients reach node.test and hostIP directly, and other hosts
// only through a proxy.
type routeCase struct {
	Name, Proxy, URL string
	Route            string // tunnel; direct, after trying the proxy; bypass, without trying it; or none
	Error            string // part of the message if there is no route
	NoProxy          string `json:"no_proxy"`
	SilentNameServer bool   `json:"silent_name_server"`
}

// routeNetwork holds the servers that the cases share.
type routeNetwork struct {
	nodes     map[string]string // addresses by scheme
	tinyproxy string            // its port
	token, ca string
	cert      string // the file of proxyTLS's certificate
	proxyTLS  *tls.Config
}

// The CLI and the SDKs submit and perform a task on each kind of network.
func TestClientRoutes(t *testing.T) {
	if os.Getenv(isolatedEnv) == "" {
		rerunIsolated(t)
		return
	}
	var cases []routeCase
	b, err := os.ReadFile(sdks + "internal/netdial/testdata/routes.json")
	if err = errors.Join(err, json.Unmarshal(b, &cases)); err != nil {
		t.Fatal(err)
	}
	n := startRouteNetwork(t)
	clients := map[string][]string{
		"go":         {"sh", "testdata/routes/worker.sh", *binary},
		"python":     {"python3", "testdata/routes/worker.py"},
		"typescript": {"node", "testdata/routes/worker.mjs"},
	}
	for i, tc := range cases {
		for name, command := range clients {
			t.Run(tc.Name+"/"+name, func(t *testing.T) {
				t.Parallel()
				patience := "60"
				if tc.Route == "none" {
					patience = "1"
				}
				n.check(t, tc, "", append(command[:len(command):len(command)], fmt.Sprintf("echo%d:%s", i, name), patience)...)
			})
		}
	}
	t.Run("login", func(t *testing.T) {
		for _, tc := range []routeCase{{Proxy: "tinyproxy", URL: "https://hidden.test"}, {Proxy: "intercepting", URL: "https://node.test"}} {
			tc.Route = "none"
			tc.Error = "presents the CA fingerprint " + n.ca
			n.check(t, tc, n.token, "sh", "-c", `unset QUORATE_TLS_CA; exec "$0" login "$QUORATE_API"`, *binary)
		}
	})
}

// rerunIsolated runs the test in a process that has its own network namespace.
func rerunIsolated(t *testing.T) {
	if *binary == "" {
		t.Skip("needs -quorate PATH") // the interop stage of CI passes it
	}
	need(t, "tinyproxy", "unshare", "ip", "openssl", "python3", "node")
	if _, err := os.Stat(sdks + "typescript/quorate/dist/index.js"); err != nil {
		t.Skip("needs npm ci in the TypeScript SDK") // the interop stage of CI runs it
	}
	if err := exec.Command("unshare", "--net", "--mount", "true").Run(); err != nil {
		t.Skip("needs permission to create namespaces") // CI runs as root
	}
	t.Parallel()
	script := "ip link set lo up && ip address add " + hostIP + "/32 dev lo && ip route add " + droppedIP + `/32 dev lo && exec "$@"`
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "sh", "-c", script, "sh",
		os.Args[0], "-test.run=^TestClientRoutes$", "-test.parallel=6", "-test.v", "-quorate", *binary)
	cmd.Env = append(os.Environ(), isolatedEnv+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Error(err)
	}
	t.Logf("%s", out)
}

func startRouteNetwork(t *testing.T) *routeNetwork {
	serveNames(t)
	secure := start(t, proc.Config{Nodes: 1, Secure: true})
	plain, err := proc.Start(t.Context(), proc.Config{Nodes: 1, Shards: 1, Binary: *binary})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(plain.Close)
	var status struct{ Authority string }
	if err := json.Unmarshal([]byte(secure.admin("status", "--json")), &status); err != nil || !strings.HasPrefix(status.Authority, authority.Scheme) {
		t.Fatalf("the CA's fingerprint: got %q, %v", status.Authority, err)
	}
	cert, key := selfSigned(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return &routeNetwork{
		nodes:     map[string]string{"https": secure.Nodes()[0].API, "http": plain.Nodes()[0].API},
		tinyproxy: tinyproxy(t),
		token:     strings.TrimSpace(secure.admin("token", "create", "--name", "routes", "--role", "admin")),
		ca:        status.Authority,
		cert:      cert,
		proxyTLS:  &tls.Config{Certificates: []tls.Certificate{pair}},
	}
}

// proxyURL starts the case's proxy, and returns the value of its variable.
func (n *routeNetwork) proxyURL(t *testing.T, mock *mockProxy) string {
	user := "ann:" + proxyPassword
	switch mock.kind {
	case "none":
		return ""
	case "tinyproxy":
		return "http://" + user + "@proxy.test:" + n.tinyproxy
	case "tinyproxy with a wrong password":
		return "http://" + user + "2@proxy.test:" + n.tinyproxy
	case "dead":
		return "http://" + user + "@proxy.test:1"
	case "malformed":
		return "http://" + user + "@"
	case "https":
		return "https://" + user + "@127.0.0.1:" + serve(t, mock.handle)
	}
	return "http://" + user + "@proxy.test:" + serve(t, mock.handle)
}

// check runs a client on the network of a case.
func (n *routeNetwork) check(t *testing.T, tc routeCase, stdin string, command ...string) {
	scheme, _, _ := strings.Cut(tc.URL, ":")
	mock := &mockProxy{kind: tc.Proxy, node: n.nodes[scheme], tls: n.proxyTLS}
	resolvConf := "nameserver " + nameServer + "\n"
	if tc.SilentNameServer {
		resolvConf = "nameserver " + silentNameServer + "\n" + resolvConf
	}
	command = withFile(t, "/etc/resolv.conf", resolvConf, command...)
	ctx, cancel := context.WithTimeout(t.Context(), driver.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.WaitDelay = driver.Timeout
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "PYTHONPATH=" + sdks + "python",
		"SSL_CERT_FILE=" + n.cert, "NODE_EXTRA_CA_CERTS=" + n.cert,
		"QUORATE_API=" + tc.URL + ":" + serve(t, func(conn net.Conn) { splice(conn, mock.node) }),
		strings.ToUpper(scheme) + "_PROXY=" + n.proxyURL(t, mock), "NO_PROXY=" + tc.NoProxy,
	}
	if scheme == "https" {
		cmd.Env = append(cmd.Env, "QUORATE_TOKEN="+n.token, "QUORATE_TLS_CA="+n.ca)
	}
	b, err := cmd.CombinedOutput()
	out := string(b)
	if (err != nil) != (tc.Route == "none") || !strings.Contains(out, tc.Error) {
		t.Errorf("got %v, want the route %q and the text %q:\n%s", err, tc.Route, tc.Error, out)
	}
	if strings.Contains(out, proxyPassword) || strings.Contains(out, "never retrieved") {
		t.Errorf("the output has the proxy's password or an unhandled error:\n%s", out)
	}
	used := mock.connections.Load() > 0
	if tc.Route == "bypass" && used || tc.Proxy == "working" && tc.Route == "tunnel" && !used {
		t.Errorf("the proxy had %d connections, want the route %q", mock.connections.Load(), tc.Route)
	}
}
