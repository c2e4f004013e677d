package web

import (
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
)

// asking sends a request with the given Host header and returns the status code.
func asking(t *testing.T, s *httptest.Server, host string) int {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), "GET", s.URL+"/v1/tasks/t1", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = host
	resp, err := s.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// hostServer serves on loopback with the same context as a real node.
func hostServer(t *testing.T, cfg Config, start func(*httptest.Server)) *httptest.Server {
	s := httptest.NewUnstartedServer(newHandler(&fake{}, cfg))
	s.Config.ConnContext = ConnContext
	start(s)
	t.Cleanup(s.Close)
	return s
}

// On loopback, a node accepts only the machine's names and allowlisted names in the Host header.
func TestHosts(t *testing.T) {
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	plain := hostServer(t, Config{Hosts: []string{"Fleet.Example.org:8443"}}, (*httptest.Server).Start)
	for host, want := range map[string]int{
		"": 200, "127.0.0.1": 200, "127.0.0.1:1": 200, "localhost:7700": 200, "LOCALHOST.": 200, "box.localhost:80": 200, "[::1]:7700": 200, "[::1]": 200,
		"10.1.2.3": 200, "127.1": 200, strings.ToUpper(own) + ":7700": 200, "host.docker.internal:7700": 200,
		"fleet.example.org": 200, "fleet.example.org:443": 200,
		"evil.example": 403, "evil.example:7700": 403, "localhost.evil.example": 403, "127.0.0.1.evil.example": 403, "evillocalhost": 403,
		"fleet.example.org.evil.example": 403, "1.example": 403, "org": 403,
	} {
		if got := asking(t, plain, host); got != want {
			t.Errorf("host %q: %d, want %d", host, got, want)
		}
	}
	if got := asking(t, hostServer(t, Config{Hosts: []string{AnyHost}}, (*httptest.Server).Start), "evil.example"); got != 200 {
		t.Errorf("any host is allowed: %d", got)
	}
	if got := asking(t, hostServer(t, Config{}, (*httptest.Server).StartTLS), "evil.example"); got != 200 {
		t.Errorf("over TLS the certificate decides: %d", got)
	}
}

func TestNamesOfThisMachine(t *testing.T) {
	hosts := "127.0.0.1 localhost localhost.localdomain # localhost evil.example\n127.0.1.1\tbox.example.org Box\n127.0.0.1 shop.example\n0.0.0.0 ads.example more.example\n\n127.0.0.1\n"
	got := hostAliases("BOX", strings.NewReader(hosts))
	slices.Sort(got)
	if want := []string{"box", "box", "box.example.org", "localhost", "localhost.localdomain"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
