package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitForTokenFileIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte("old\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		var s tokenSource
		if err := s.configure(Config{TokenFile: path}); err != nil {
			t.Fatal(err)
		}
		if s.refused("old", false) || !s.refused("old", true) {
			t.Error("want only a registered worker to wait")
		}
		time.Sleep(tokenFileWait) // virtual time
		if s.refused("old", true) {
			t.Errorf("still waiting after %v", tokenFileWait)
		}
	})
}

func TestOverriddenTokenIsNotReloaded(t *testing.T) {
	var s tokenSource
	if err := s.configure(Config{Token: "restricted", ReloadToken: func() string { return "admin" }}); err != nil {
		t.Fatal(err)
	}
	if s.refused("restricted", true) {
		t.Errorf("got the token %q, want a final refusal", s.current())
	}
}

func TestProxyTransportRepeatsWithNewToken(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(bearerOf(r), "old") {
			http.Error(w, `{"code":"token_refused","layer":2,"status":401,"retry":"no"}`, http.StatusUnauthorized)
			return
		}
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Echo", bearerOf(r)+" "+string(body))
	}))
	defer node.Close()
	saved := "old"
	c, err := New(Config{URLs: []string{node.URL}, Token: saved, ReloadToken: func() string { return saved }})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	saved = "new"
	lease := "~t" + strings.Repeat("0", 26) + "~3"
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, c.Proxy("model").BaseURL, strings.NewReader("prompt"))
	req.Header.Set("Authorization", "Bearer old"+lease)
	resp, err := c.ProxyTransport(c.http.Transport).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, want := resp.Header.Get("Echo"), "new"+lease+" prompt"; got != want {
		t.Errorf("the node got %q, want %q", got, want)
	}
}
