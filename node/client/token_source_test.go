package client

import (
	"errors"
	"fmt"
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

// Two clusters share an address if a user forwards one port to each in turn.
func TestOnlyTheSameLoginIsReloaded(t *testing.T) {
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "AppData"} {
		t.Setenv(name, t.TempDir())
	}
	for _, name := range []string{"QUORATE_API", "QUORATE_LOGIN", "QUORATE_TOKEN", "QUORATE_TOKEN_FILE"} {
		t.Setenv(name, "")
	}
	path, _, _ := readLogins() // there is no file yet
	save := func(name, token string) {
		text := fmt.Sprintf(`{"last":%q,"clusters":{%[1]q:{"api":["http://node.test:7700"],"token":%q}}}`, name, token)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for _, urls := range [][]string{nil, {"node.test:7700"}} {
		save("shop", "old")
		cfg, err := Connection{URLs: urls}.Config()
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]string{"shop": "new", "bank": ""} {
			save(name, "new")
			if got := cfg.ReloadToken(); got != want {
				t.Errorf("addresses %v, login to %s: reloaded %q, want %q", urls, name, got, want)
			}
		}
	}
}
