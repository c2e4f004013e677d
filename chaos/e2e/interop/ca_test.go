//go:build e2e

package interop

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
)

const (
	// Python 3.13 sets VERIFY_X509_STRICT by default.
	pythonGet = `import ssl, sys, urllib.request
c = ssl.create_default_context(cafile=sys.argv[1])
c.verify_flags |= ssl.VERIFY_X509_STRICT
urllib.request.urlopen(sys.argv[2], context=c)`
	nodeGet = `fetch(process.argv[1]).then(r => process.exit(r.ok ? 0 : 1))`
)

// Programs that trust the first CA certificate work through two key rotations and a restart.
func TestCAThroughRotations(t *testing.T) {
	need(t, "curl", "python3", "node", "nginx", "prometheus")
	c := start(t, proc.Config{Secure: true})
	n := c.Nodes()[0]
	text := c.admin("cluster", "ca")
	var first struct{ Authority string }
	if err := json.Unmarshal([]byte(c.admin("cluster", "ca", "--json")), &first); err != nil {
		t.Fatal(err)
	}
	pinned := []string{"cluster", "ca", "--api", "https://" + c.Nodes()[1].API, "--tls-ca", first.Authority}
	if c.cli(pinned...) != text || c.cli("cluster", "ca", "--key", filepath.Join(c.Dir(), "cluster.key")) != text {
		t.Error("the socket, another node and the key file yield different certificates")
	}
	if out, _, err := c.try("", append(pinned[:5:5], "sha256:"+strings.Repeat("0", 64))...); err == nil || out != "" {
		t.Errorf("with another fingerprint: %v, %q", err, out)
	}
	ca, proxy, health := c.file("ca.pem", text), freeAddr(t), "https://"+n.API+"/healthz"
	nginx(t, proxy, fmt.Sprintf(`upstream quorate.backend { server %s max_fails=0; }
		server { listen %s; location / { proxy_pass https://quorate.backend; proxy_ssl_session_reuse off;
			proxy_ssl_verify on; proxy_ssl_verify_depth 9; proxy_ssl_name localhost; proxy_ssl_trusted_certificate %s; } }`, n.API, proxy, ca))
	scraped := prometheus(c, ca, n.API)
	check := func(when string) {
		for _, args := range [][]string{{"curl", "-fsS", "--cacert", ca, health}, {"python3", "-c", pythonGet, ca, health},
			{"node", "-e", nodeGet, health}, {"curl", "-fsS", "http://" + proxy + "/healthz"}} {
			if _, err := run(t, []string{"NODE_EXTRA_CA_CERTS=" + ca}, args[0], args[1:]...); err != nil {
				t.Errorf("%s: %v", when, err)
			}
		}
	}
	check("at first")
	for i := range 2 {
		c.admin("cluster", "rotate-key")
		check(fmt.Sprint("after rotation ", i+1))
	}
	if c.cli(pinned...) == text {
		t.Error("the first fingerprint does not lead to the new certificate")
	}
	for _, x := range c.Nodes() {
		x.Kill()
	}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	await(t, "the API", func() error { _, err := run(t, nil, "curl", "-fsSk", health); return err })
	check("after a restart without a quorum")
	scraped(time.Now()) // over a new connection
}

// prometheus scrapes target. The returned function waits for a successful scrape after the given time.
func prometheus(c cluster, ca, target string) func(after time.Time) {
	token := c.file("viewer.token", c.admin("token", "create", "--name", "prometheus", "--role", "viewer"))
	conf := c.file("prometheus.yml", fmt.Sprintf(`scrape_configs: [{job_name: quorate, scheme: https, scrape_interval: 1s, tls_config: {ca_file: %s},
  authorization: {credentials_file: %s}, static_configs: [{targets: [%q]}]}]`, ca, token, target))
	addr := freeAddr(c.t)
	daemon(c.t, addr, "prometheus", "--config.file", conf, "--web.listen-address", addr, "--storage.tsdb.path", c.t.TempDir())
	return func(after time.Time) {
		q := url.QueryEscape(fmt.Sprintf("up == 1 and timestamp(up) > %d", after.Unix()+1))
		await(c.t, "a scrape", func() error {
			out, err := run(c.t, nil, "curl", "-fsS", "http://"+addr+"/api/v1/query?query="+q)
			if err == nil && !strings.Contains(out, target) {
				err = fmt.Errorf("no result: %s", out)
			}
			return err
		})
	}
}

// With --tls-cert, the printed login and join commands work, and the expiry is reported.
func TestOwnCertificate(t *testing.T) {
	need(t, "curl", "openssl")
	dir := t.TempDir()
	cert, key := selfSigned(t)
	c := start(t, proc.Config{Nodes: 1, Secure: true, Args: []string{"--tls-cert", cert, "--tls-key", key}})
	n := c.Nodes()[0]
	token, hint, err := c.try("", "token", "create", "--name", "ann", "--role", "admin", socket(n))
	_, login, found := strings.Cut(hint, "quorate ")
	if err != nil || !found {
		t.Fatalf("%v: %s", err, hint)
	}
	if _, errs, err := c.try(token, strings.Fields(login)...); err != nil {
		t.Fatalf("%s: %v: %s", login, err, errs)
	}
	c.cli("cluster", "rotate-key")
	invitation := regexp.MustCompile(`qrj_\S+`).FindString(c.cli("node", "add", "n9"))
	if _, errs, err := c.try(invitation, "node", "join", "--data-dir", filepath.Join(dir, "n9")); err != nil {
		t.Errorf("node join: %v: %s", err, errs)
	}
	if _, err := os.Stat(filepath.Join(dir, "n9", "cluster.key")); err != nil {
		t.Error(err)
	}
	metrics, err := run(t, nil, "curl", "-fsS", "--cacert", cert, "-H", "Authorization: Bearer "+strings.TrimSpace(token), "https://"+n.API+"/metrics")
	var expiry float64
	_, value, _ := strings.Cut(metrics, "\nquorate_l2_api_certificate_expiry_timestamp_seconds ")
	if _, _ = fmt.Sscan(value, &expiry); err != nil || time.Until(time.Unix(int64(expiry), 0)).Round(time.Hour) != 24*time.Hour {
		t.Errorf("expiry %v, %v", expiry, err)
	}
	if out, _, _ := c.try("", "doctor"); !strings.Contains(out, "the certificate expires soon on "+n.ID) {
		t.Errorf("doctor:\n%s", out)
	}
}
