//go:build e2e

package interop

import (
	"crypto/tls"
	"crypto/x509"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
)

// signIn opens a URL in a new browser session, fills in the provider's forms, and returns the last page.
func (c cluster) signIn(user, address string) string {
	c.t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.admin("cluster", "ca")))
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Timeout: driver.Timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	defer browser.CloseIdleConnections()
	resp, err := browser.Get(address)
	for _, prompt := range []string{"login", "consent"} {
		if err == nil {
			resp.Body.Close()
			resp, err = browser.PostForm(resp.Request.URL.String(), url.Values{"prompt": {prompt}, "login": {user}})
		}
	}
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil || resp.Header.Get("Cache-Control") != "no-store" {
		c.t.Fatalf("%v: %v", err, resp.Header)
	}
	return html.UnescapeString(string(page))
}

// People sign in to the console and the CLI through oidc-provider, and reach only their own fleets.
func TestSingleSignOn(t *testing.T) {
	needClients(t)
	issuer := freeAddr(t)
	c := start(t, proc.Config{Nodes: 1, Secure: true, Args: []string{"--oidc-issuer=http://" + issuer, "--oidc-client=quorate", "--oidc-groups-claim=realm.groups",
		"--oidc-group=payments=submitter+approver@payments,search=submitter@search,staff=viewer"}})
	base := "https://" + c.Nodes()[0].API
	entry := base + "/ui/signin/company"
	daemon(t, issuer, "node", clientsDir+"/oidc.test.mjs", issuer, base+"/ui/signin/back")
	find := func(pattern, text string) string {
		t.Helper()
		m := regexp.MustCompile(pattern).FindStringSubmatch(text)
		if m == nil {
			t.Fatalf("no %s in %s", pattern, text)
		}
		return m[len(m)-1]
	}
	fleets := []string{"payments", "search"}
	for _, fleet := range fleets {
		c.admin("fleet", "put", fleet, "--closed")
		c.admin("submit", "build:"+fleet, "--fleet", fleet)
	}
	find("Sign pat@example.com out", c.signIn("pat", entry))
	find("Sign unverified out", c.signIn("unverified", entry))
	find("sent no groups", c.signIn("outsider", entry))
	log, _ := os.ReadFile(c.Nodes()[0].Log())
	find("a claim is missing.*outsider.*realm.groups", string(log))
	find("no_group", c.signIn("pat", entry+"?fleet=search"))
	find("no_group", c.signIn("pat", entry+"?fleet="))

	ca := c.file("ca.pem", c.admin("cluster", "ca"))
	choices := c.signIn("both", entry+"?cli")
	for _, fleet := range fleets {
		page := c.signIn("both", base+find(`href="([^"]+)">`+fleet, choices))
		_, prompt, err := c.try(find(`readonly.* value="([^"]+)"`, page), "login", base, "--sso", "--tls-ca", ca, "--name", fleet)
		if err != nil || !strings.Contains(prompt, entry+"?cli") {
			t.Fatal(err, prompt)
		}
		if out := c.cli("task", "list", "--login", fleet); strings.Count(out, "build:") != 1 || !strings.Contains(out, "build:"+fleet) {
			t.Errorf("%s sees %s", fleet, out)
		}
	}
	report, _, _ := c.try("", "doctor", socket(c.Nodes()[0]))
	find("closed fleet read it: staff=viewer", report)
	if report, _, _ = c.try("", "doctor", "--login", "search"); strings.Contains(report, "staff") {
		t.Errorf("a fleet sees the mappings: %s", report)
	}
}
