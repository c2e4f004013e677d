package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func TestOnlyTheSameLoginIsReloaded(t *testing.T) {
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "AppData"} {
		t.Setenv(name, t.TempDir())
	}
	addresses := []string{"http://node.test:7700"}
	save := func(name, token string) {
		all := logins.Saved{Last: name, Clusters: map[string]*logins.Login{name: {API: addresses, Token: token}}}
		if err := all.Save(); err != nil {
			t.Fatal(err)
		}
	}
	for i, f := range []apiFlags{{}, {API: addresses}, {Login: "shop"}, {Login: "shop", API: []string{"proxy.test"}}} {
		save("shop", "old")
		if err := f.complete(); err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]string{"shop": "new", "bank": ""} {
			save(name, "new")
			if got := f.savedToken(); got != want {
				t.Errorf("flags %d, login to %s: reloaded %q, want %q", i, name, got, want)
			}
		}
	}
}

func TestTaskKeyOmitsAReloadedAdminToken(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") == "Bearer admin":
			_, _ = io.WriteString(w, `{"credentials":[{}],"id":"1","token":"restricted"}`) // serves every route
		case r.URL.Path == "/v1/cluster":
			http.Error(w, `{"code":"token_refused","layer":2,"status":401,"retry":"no"}`, http.StatusUnauthorized)
		default:
			http.Error(w, `{"code":"role_missing","layer":2,"status":403,"retry":"no"}`, http.StatusForbidden)
		}
	}))
	defer node.Close()
	saved := "agent"
	flags := apiFlags{API: []string{node.URL}, Token: saved}
	own, err := client.New(client.Config{URLs: flags.API, Token: saved, ReloadToken: func() string { return saved }})
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	keys := &taskKeys{flags: flags, own: own, manifest: &api.Manifest{AgentID: "w"}, con: console{err: io.Discard}}
	expect := func(token string) {
		t.Helper()
		if got := strings.Join(keys.env(t.Context(), api.Lease{}), " "); got != "QUORATE_TASK_KEY="+token {
			t.Errorf("got %s, want the token %q", got, token)
		}
	}
	expect("agent")
	saved = "admin"
	if _, err := own.Cluster(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect("restricted")
}
