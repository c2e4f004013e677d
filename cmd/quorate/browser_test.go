package main

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/client"
)

// The console URL signs in exactly one browser with the login's token.
func TestConsoleAddressWorksOnce(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Path == "/ui/signin" && r.PostFormValue("token") == "secret" && r.Header.Get("X-Forwarded-Proto") == "http" {
			http.SetCookie(w, &http.Cookie{Name: "c", Value: "signed-in"})
			http.Redirect(w, r, "/ui/", http.StatusSeeOther)
			return
		}
		_, _ = w.Write([]byte(r.Header.Get("Authorization") + r.Header.Get("Origin") + r.URL.Path))
	}))
	defer node.Close()
	cl, err := client.New(client.Config{URLs: []string{node.URL}, Token: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	h := rejectCrossOrigin(signInProxy(cl, "secret", "KEY"))
	get := func(path string) *httptest.ResponseRecorder {
		r := httptest.NewRequest("GET", "http://127.0.0.1:1"+path, nil)
		r.Header.Set("Origin", "http://127.0.0.1:1")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w
	}
	for _, c := range []struct{ path, cookie string }{{"/ui/start?key=OTHER", ""}, {"/ui/start", ""}, {"/ui/start?key=KEY", "c=signed-in"}, {"/ui/start?key=KEY", ""}} {
		if w := get(c.path); w.Code != 303 || w.Header().Get("Location") != "/ui/" || w.Header().Get("Set-Cookie") != c.cookie {
			t.Errorf("%s: %d %v", c.path, w.Code, w.Header())
		}
	}
	if w := get("/ui/tasks"); w.Body.String() != "/ui/tasks" {
		t.Errorf("proxied request had %q", w.Body) // the proxy must not add the token; browsers use their cookie
	}
}
