//go:build integration

package clustertest_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// storeOrigin stores the credential "api", and returns an agent token that may use it.
func storeOrigin(c *nodetest.Cluster, origin string, allow ...string) (token string) {
	in := api.NewCredential{Name: "api", Origin: origin, Header: "X-Service-Key: @-", Secret: upstreamSecret, Allow: allow, While: api.WhileRegistered}
	if v, err := c.Admin.PutCredential(c.T().Context(), in); err != nil || v.Warning != "" {
		c.T().Fatal(v, err)
	}
	return c.Token(api.NewToken{Name: "b1", Roles: []string{api.RoleAgent}, Agents: []string{"b1"}})
}

func TestRequestsOfOrdinaryClients(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		origin := c.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			h := r.Header
			fmt.Fprint(w, r.RequestURI, "|", h.Get("Session_id"), "|", h.Get("Authorization"), h.Get("Private-Token"), h.Get("X_service_key"), h.Get("X_http_method_override"))
		}))
		token := storeOrigin(c, origin, "GET /repos/**", "GET /projects/team%2F*/issues", "GET /files/**%2F**")
		basic := func(s string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(s)) }
		for _, h := range [][2]string{{"Authorization", "token " + token}, {"Authorization", basic("git:" + token)}, {"Authorization", basic(token + ":")}, {"Private-Token", token}} {
			status, got := c.Nodes[0].Fetch("GET", "/v1/proxy/api/repos/a?alt=sse&key="+token+"&k=%71"+token[1:]+"&q=a%20b", "", "", h[0], h[1],
				"session_id", "7", "x_service_key", "mine", "x_http_method_override", "DELETE")
			if status != http.StatusOK || got != "/repos/a?alt=sse&q=a%20b|7|" {
				t.Errorf("%s: %d %s", h[0], status, got)
			}
		}
		for path, want := range map[string]string{
			"/projects/team%2Fapp/issues": "/projects/team%2Fapp/issues||", "/files/a/b%2fc": "/files/a/b%2fc||",
			"/projects/other%2Fapp/issues": "call_not_allowed", "/projects/team/app/issues": "call_not_allowed", "/repos/a%2Fb": "call_not_allowed",
			"/projects/team%2F../issues": "unclear_path", "/files/a%2F%2Fb": "unclear_path", "/files/a%252Fb": "unclear_path",
		} {
			if _, got := c.Nodes[0].Fetch("GET", "/v1/proxy/api"+path, token, ""); !strings.Contains(got, want) {
				t.Errorf("%s: %s, want %s", path, got, want)
			}
		}
		resp, err := c.NewHost().HTTP().Get(c.Nodes[0].URL + "/v1/proxy/api/repos/a")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if got := fmt.Sprint(resp.StatusCode, resp.Header["Www-Authenticate"]); got != `401 [Basic realm="quorate" Bearer]` {
			t.Error(got)
		}
		if v, err := c.Admin.PutCredential(t.Context(), api.NewCredential{Name: "api", Secret: "EMPTY"}); err != nil || !strings.Contains(v.Warning, "placeholder") {
			t.Errorf("%+v, %v", v, err)
		}
	})
}

func TestDownloadRedirects(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		other := c.NewHost().Serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect without a rule was followed") }))
		files := c.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if to := map[string]string{"/loop": "/loop", "/on": other}[r.URL.Path]; to != "" {
				http.Redirect(w, r, to, http.StatusFound)
				return
			}
			fmt.Fprint(w, "file|", r.Header.Get("Range"), "|", r.Header.Get("X-Service-Key"), r.Header.Get("X-Own"), "|")
		}))
		origin := c.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", files+r.URL.Path+strings.Repeat("?key="+upstreamSecret, strings.Count(r.URL.Path, "leak")))
			w.WriteHeader(http.StatusTemporaryRedirect)
		}))
		const refused = "upstream_redirect_refused"
		if _, got := c.Nodes[0].Fetch("GET", "/v1/proxy/api/zip", storeOrigin(c, origin, "* /**"), ""); !strings.Contains(got, refused) {
			t.Errorf("without a rule: %s", got)
		}
		token := storeOrigin(c, origin, "* /**", "REDIRECT "+files)
		for request, want := range map[string]string{"GET /zip": "file|bytes=1-||", "POST /zip": refused, "GET /leak": refused, "GET /loop": refused, "GET /on": refused} {
			method, path, _ := strings.Cut(request, " ")
			if _, got := c.Nodes[0].Fetch(method, "/v1/proxy/api"+path, token, "", "Range", "bytes=1-", "X-Own", "x"); !strings.Contains(got, want) {
				t.Errorf("%s: %s", request, got)
			}
		}
		put := func(allow string, byFleet bool) error {
			return nodetest.Err(c.Admin.PutCredential(t.Context(), api.NewCredential{Name: "new", Origin: "https://api.example", Header: "K: @-", Secret: upstreamSecret,
				Allow: []string{allow}, FleetID: "web", FleetManaged: byFleet}))
		}
		c.ExpectCode("host_not_listed", put("REDIRECT "+files, true))
		for _, target := range []string{"", "files.example", "https://*", "https://*.org", "https://a*.example.org", "https://files.example/path", "http://files.example"} {
			c.ExpectCode("invalid_credential", put("REDIRECT "+target, false))
		}
	})
}
