//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// upstreamSecret must not appear in any response.
const upstreamSecret = "s3cr3t-of-the-upstream-0123456789"

func githubCredential(origin string) api.NewCredential {
	return api.NewCredential{Name: "github", Origin: origin, Header: "Authorization: Bearer @-", Secret: upstreamSecret, Allow: []string{"GET /repos/**"}}
}

// An invalid credential changes nothing, and no error reveals the secret.
func TestBadCredentials(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		for what, change := range map[string]func(*api.NewCredential){
			"a path in the origin":      func(x *api.NewCredential) { x.Origin += "/v1" },
			"a secret in the origin":    func(x *api.NewCredential) { x.Origin = "https://me:" + upstreamSecret + "@api.example" },
			"no origin":                 func(x *api.NewCredential) { x.Origin = "" },
			"another scheme":            func(x *api.NewCredential) { x.Origin = "file:///etc/passwd" },
			"a name over plain http":    func(x *api.NewCredential) { x.Origin = "http://api.example" },
			"no place for the secret":   func(x *api.NewCredential) { x.Header = "Authorization: Bearer " + upstreamSecret },
			"two headers in one":        func(x *api.NewCredential) { x.Header = "X: @-\r\nHost: other" },
			"a header of the transport": func(x *api.NewCredential) { x.Header = "transfer-encoding: @-" },
			"two lines of secret":       func(x *api.NewCredential) { x.Secret += "\nHost: other" },
			"no rules":                  func(x *api.NewCredential) { x.Allow = nil },
			"a rule without a method":   func(x *api.NewCredential) { x.Allow = []string{"/repos/**"} },
			"a rule that climbs":        func(x *api.NewCredential) { x.Allow = []string{"GET /repos/../admin"} },
			"another time":              func(x *api.NewCredential) { x.While = "always" },
			"a name that is a path":     func(x *api.NewCredential) { x.Name = "..." },
		} {
			x := githubCredential("https://api.example")
			change(&x)
			if _, err := c.Admin.PutCredential(t.Context(), x); nodetest.Code(err) != "invalid_credential" || strings.Contains(fmt.Sprint(err), upstreamSecret) {
				t.Errorf("%s: %v", what, err)
			}
		}
		_, admin := c.Nodes[0].ClientAs(api.NewToken{Name: "root", Roles: []string{api.RoleAdmin}})

		for _, body := range []string{`{"secret":{"x":"` + upstreamSecret + `"}}`, `{"` + upstreamSecret + `":1}`, `{"secret":"a"} ` + upstreamSecret, `{"secret":"` + upstreamSecret} {
			status, answer := c.Nodes[0].Fetch("PUT", "/v1/credentials/x", admin.Token, body)
			if status != http.StatusBadRequest || strings.Contains(answer, upstreamSecret[:10]) {
				t.Errorf("%s: %d %s", body, status, answer)
			}
		}
		if list, err := c.Admin.Credentials(t.Context()); err != nil || len(list.Credentials) != 0 {
			t.Errorf("%+v, %v", list, err)
		}
	})
}

func TestCredentialsNeedAClusterKey(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		_, err := c.Nodes[0].PutCredential(t.Context(), githubCredential("https://api.example"))
		if e := new(api.Error); !errors.As(err, &e) || e.Code != "cluster_key_needed" {
			t.Errorf("without a cluster key: %v", err)
		}
	})
}
