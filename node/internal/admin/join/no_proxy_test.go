package join

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
)

// targetEnv passes a node's address to the child process of this test.
const targetEnv = "QUORATE_TEST_ASK"

// Requests between nodes ignore HTTP proxies. Go reads the environment once per process and exempts
// loopback addresses, so a child process requests 0.0.0.0, which reaches loopback.
func TestNoProxyBetweenNodes(t *testing.T) {
	if at := os.Getenv(targetEnv); at != "" {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		p := &Applicant{Timeout: members.JoinTimeout}
		if _, err := p.byHTTP(ctx, "http://"+at, api.JoinRequest{}); err != nil {
			t.Error(err)
		}
		if _, err := members.ListNodesAt(ctx, nil, at); err != nil {
			t.Error(err)
		}
		return
	}
	answers := func(name string, seen chan<- string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			seen <- name + " " + r.URL.Path
			_, _ = w.Write([]byte("{}"))
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	seen := make(chan string, 10)
	_, port, _ := net.SplitHostPort(answers("node", seen))
	proxy := answers("proxy", seen)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^TestNoProxyBetweenNodes$")
	cmd.Env = append(os.Environ(), targetEnv+"=0.0.0.0:"+port, "HTTP_PROXY=http://"+proxy, "http_proxy=http://"+proxy, "NO_PROXY=", "no_proxy=")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	close(seen)
	var all []string
	for s := range seen {
		all = append(all, s)
	}
	if got := strings.Join(all, ", "); got != "node /v1/nodes/join, node /v1/nodes" {
		t.Errorf("asked: %s", got)
	}
}
