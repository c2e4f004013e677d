//go:build e2e

package interop

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

var mcpServer = flag.String("mcp-server", "", "path of the Go MCP SDK's conformance/everything-server")

// mcpDifferences gives the reason for each check whose result differs through the proxy. docs/reference/mcp-proxy.md
// documents them.
var mcpDifferences = map[string]string{
	"dns-rebinding-protection/DNSRebindingRejected": "a secure node accepts any Host with a valid token, which the balancer adds",
}

// The official conformance suite gives the same result for each check, directly and through the proxy.
func TestMCPConformanceThroughTheProxy(t *testing.T) {
	if *mcpServer == "" {
		t.Skip("needs -mcp-server PATH") // the interop stage of CI passes it
	}
	c := startForMCP(t)
	for revision, stateless := range map[string]string{"2025-11-25": "false", "2026-07-28": "true"} {
		t.Run(revision, func(t *testing.T) {
			direct, origin := freeAddr(t), freeAddr(t) // two servers, because the suite changes their state
			daemon(t, direct, *mcpServer, "-http", direct, "-stateless="+stateless)
			daemon(t, origin, *mcpServer, "-http", origin, "-stateless="+stateless)
			want := conformanceResults(t, "http://"+direct+"/mcp", revision)
			got := conformanceResults(t, cluster{c.Cluster, t}.proxyMCP("mcp-"+revision, origin), revision)
			checks := maps.Clone(want)
			maps.Copy(checks, got)
			for _, check := range slices.Sorted(maps.Keys(checks)) {
				reason, documented := mcpDifferences[check]
				if differs := got[check].Status != want[check].Status; differs != documented {
					t.Errorf("%s: got %+v through the proxy and %+v directly; documented difference: %q", check, got[check], want[check], reason)
				}
			}
			t.Logf("compared %d checks", len(checks))
		})
	}
}

// The official TypeScript client and server resume streams, follow jobs and elicit input, directly and through the proxy.
func TestMCPTypeScriptSDKThroughTheProxy(t *testing.T) {
	c, origin := startForMCP(t), freeAddr(t)
	daemon(t, origin, "node", "testdata/mcp/server.mjs", origin)
	for _, endpoint := range []string{"http://" + origin + "/mcp", c.proxyMCP("sdk", origin)} {
		if _, err := run(t, nil, "node", "testdata/mcp/client.mjs", endpoint); err != nil {
			t.Fatalf("%s: %v", endpoint, err)
		}
	}
	want := map[string]string{"resume": "completed", "elicit": "completed", "job_completed": "completed", "job_failed": "failed"}
	await(t, "the outcomes", func() error {
		var page api.TaskPage
		if err := json.Unmarshal([]byte(c.admin("task", "list", "--json")), &page); err != nil {
			return err
		}
		got := map[string]string{}
		for _, action := range page.Tasks {
			got[action.Target] = action.State
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

func startForMCP(t *testing.T) cluster {
	need(t, "node")
	if _, err := os.Stat("testdata/mcp/node_modules"); err != nil {
		t.Skip("needs npm ci in testdata/mcp") // the interop stage of CI runs it
	}
	return start(t, proc.Config{Nodes: 3, Secure: true})
}

// proxyMCP creates a credential for a server. It returns the URL of a load balancer that sends each request to the next
// node. The balancer adds a token, because the suite cannot.
func (c cluster) proxyMCP(name, origin string) string {
	token := strings.TrimSpace(c.admin("token", "create", "--name", name, "--role", "agent", "--agent", name))
	if _, errs, err := c.try("secret-of-"+name, "credential", "put", name, "--mcp", "--origin", "http://"+origin, "--header", "Authorization: Bearer @-",
		"--allow", "* /mcp", "--while", "registered", socket(c.Nodes()[0])); err != nil {
		c.t.Fatal(err, errs)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.admin("cluster", "ca")))
	var turn atomic.Int64
	nodes := c.URLs()
	balancer := httptest.NewServer(&httputil.ReverseProxy{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}},
		ErrorLog:  log.New(io.Discard, "", 0), // clients abandon streams
		Rewrite: func(r *httputil.ProxyRequest) {
			target, _ := url.Parse(nodes[int(turn.Add(1))%len(nodes)] + "/v1/proxy/" + name) // a node's URL is valid
			r.SetURL(target)
			r.Out.Host = r.In.Host
			r.Out.Header.Set("Authorization", "Bearer "+token)
			body, _ := io.ReadAll(r.In.Body) // the server would close a streamed body when the response begins
			if len(body) > 0 {
				r.Out.Body = io.NopCloser(bytes.NewReader(body))
			}
		},
	})
	c.t.Cleanup(balancer.Close)
	return balancer.URL + "/mcp"
}

type conformanceCheck struct{ ID, Name, Status, ErrorMessage string }

var resultDirectory = regexp.MustCompile(`^server-|-\d{4}-\d\d-\d\dT.*$`)

// conformanceResults runs the suite, and returns its checks by scenario and name. A check that runs several times has
// all of its statuses.
func conformanceResults(t *testing.T, endpoint, revision string) map[string]conformanceCheck {
	const minPassed = 30
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "node", "testdata/mcp/node_modules/.bin/conformance", "server", "--url", endpoint, "--requirements", revision, "-o", dir)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
	out, exit := cmd.CombinedOutput()                                 // a failed check is a result like any other
	files, _ := filepath.Glob(filepath.Join(dir, "*", "checks.json")) // the pattern is valid
	results, passed := map[string]conformanceCheck{}, 0
	for _, file := range files {
		var checks []conformanceCheck
		data, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(data, &checks)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, check := range checks {
			switch check.Status {
			case "INFO": // a log line
				continue
			case "SUCCESS":
				passed++
			}
			key := resultDirectory.ReplaceAllString(filepath.Base(filepath.Dir(file)), "") + "/" + check.Name
			check.Status = strings.TrimSpace(results[key].Status + " " + check.Status)
			results[key] = check
		}
	}
	if passed < minPassed {
		t.Fatalf("%s: %d checks passed, want at least %d: %v\n%s", endpoint, passed, minPassed, exit, out)
	}
	return results
}
