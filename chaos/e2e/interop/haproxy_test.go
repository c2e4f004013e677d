//go:build e2e

package interop

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

var restarts = flag.Int("restarts", 3, "number of planned restarts behind HAProxy")

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// haproxy runs HAProxy with the documented configuration, and returns its URL and the roots that trust it.
func haproxy(c cluster) (string, *x509.CertPool) {
	_, conf, _ := strings.Cut(readFile(c.t, "../../../docs/reference/planned-stops.md"), "```haproxy\n")
	conf, _, _ = strings.Cut(conf, "```")
	addr, n := freeAddr(c.t), c.Nodes()
	cert, key := selfSigned(c.t)
	conf = strings.NewReplacer("n1:7700", n[0].API, "n2:7700", n[1].API, "n3:7700", n[2].API, ":443", addr,
		"/etc/ssl/fleet.pem", c.file("fleet.pem", readFile(c.t, cert)+readFile(c.t, key)),
		"/etc/quorate/ca.pem", c.file("ca.pem", c.admin("cluster", "ca"))).Replace(conf)
	daemon(c.t, addr, "haproxy", "-db", "-n", "200", "-f", c.file("haproxy.cfg", conf))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readFile(c.t, cert)))
	return "https://" + addr, roots
}

// submitOnce submits a task without an idempotency key, so net/http does not retry it.
func submitOnce(ctx context.Context, client *http.Client, url, token string) error {
	req, err := http.NewRequestWithContext(ctx, "POST", url+"/v1/tasks", strings.NewReader(`{"action":"pack","target":"box"}`))
	if err != nil {
		return err
	}
	req.GetBody = nil
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusCreated {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, body)
	}
	return err
}

// awaitRotation waits until HAProxy sends requests to a node.
func awaitRotation(t *testing.T, client *http.Client, url, token string, n *proc.Node) {
	await(t, n.ID+" to receive requests", func() error {
		req, err := http.NewRequestWithContext(t.Context(), "GET", url+"/v1/cluster", nil)
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var status api.Cluster
		if err := json.NewDecoder(resp.Body).Decode(&status); err != nil || status.NodeID != n.ID {
			return fmt.Errorf("status %d from node %q: %v", resp.StatusCode, status.NodeID, err)
		}
		return nil
	})
}

func TestPlannedRestartsBehindHAProxy(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for HAProxy's health checks") // about 12 s for each restart
	}
	need(t, "haproxy", "openssl")
	c := start(t, proc.Config{Secure: true})
	token := strings.TrimSpace(c.admin("token", "create", "--name", "ann", "--role", "admin"))
	url, roots := haproxy(c)
	newClient := func(keepAlive bool) *http.Client {
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: !keepAlive}
		t.Cleanup(transport.CloseIdleConnections)
		return &http.Client{Transport: transport, Timeout: time.Minute}
	}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	var sent atomic.Int64
	defer func() {
		stop()
		load.Wait()
		t.Logf("%d requests during %d restarts", sent.Load(), *restarts)
	}()
	for _, keepAlive := range []bool{true, true, true, false} {
		client := newClient(keepAlive)
		load.Go(func() {
			for pace := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-pace {
				sent.Add(1)
				if err := submitOnce(t.Context(), client, url, token); err != nil {
					t.Errorf("a submission (keep-alive: %v) failed: %v", keepAlive, err)
				}
			}
		})
	}
	observer := newClient(true)
	for i := range *restarts {
		for _, n := range c.Nodes() {
			awaitRotation(t, observer, url, token, n)
		}
		n := c.Nodes()[i%len(c.Nodes())]
		if err := n.Stop(ctx); err != nil {
			t.Fatal(err)
		}
		if err := n.Restart(ctx); err != nil {
			t.Fatal(err)
		}
	}
}
