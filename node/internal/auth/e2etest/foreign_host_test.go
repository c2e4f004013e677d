//go:build e2e

package e2etest_test

import (
	"net/http"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// A node rejects unknown Host headers on every path and protocol, which prevents DNS rebinding. It
// serves the hosts in AllowHosts.
func TestForeignHost(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, func(cfg *node.Config) { cfg.AllowHosts = []string{"fleet.example"} })
	second := new(http.Protocols)
	second.SetUnencryptedHTTP2(true)
	for proto, cl := range map[string]*http.Client{"HTTP/1.1": {Transport: &http.Transport{}}, "HTTP/2.0": {Transport: &http.Transport{Protocols: second}}} {
		for _, path := range []string{"/", "/metrics", "/openapi.json", "/v1/cluster", "/quorate.v1.Work/Session"} {
			for host, served := range map[string]bool{"evil.example": false, "fleet.example": true, "localhost": true} {
				r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+c.Nodes[0].APIAddr()+path, nil)
				if err != nil {
					t.Fatal(err)
				}
				r.Host = host
				r.Header.Set(api.NodesHeader, "?")
				resp, err := cl.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				if (resp.StatusCode != http.StatusForbidden) != served || !served && resp.Header.Get(api.NodesHeader) != "" || resp.Proto != proto {
					t.Errorf("%s %s for %s: %s, nodes %q", resp.Proto, path, host, resp.Status, resp.Header.Get(api.NodesHeader))
				}
			}
		}
		cl.CloseIdleConnections()
	}
}
