package console

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// Open pages share a rendering if they have the same update, view and permissions. A newly opened
// page gets a fresh one.
func TestSharedPages(t *testing.T) {
	var s pageCache
	var made atomic.Int32
	ask := func(moment, path string, who api.Caller) string {
		r := httptest.NewRequest("GET", path, nil)
		if moment != "" {
			r.Header.Set(momentHeader, moment)
		}
		w := httptest.NewRecorder()
		serve := func(w http.ResponseWriter, r *http.Request) {
			made.Add(1)
			w.Header().Set("Content-Type", "text/html")
			w.WriteHeader(http.StatusTeapot)
			_, _ = w.Write([]byte(r.URL.Path + " for " + who.Name))
		}
		if c := s.of(r, who); c != nil {
			c.answer(w, r, serve)
		} else {
			serve(w, r)
		}
		if w.Code != http.StatusTeapot || w.Header().Get("Content-Type") != "text/html" {
			t.Errorf("%d %q", w.Code, w.Header())
		}
		return w.Body.String()
	}
	ann, bob := api.Caller{Name: "ann", Known: api.KnownToken}, api.Caller{Name: "bob", Known: api.KnownToken}
	s.begin("m1")
	var all sync.WaitGroup
	for i := range 60 {
		all.Go(func() {
			who := []api.Caller{ann, bob}[i%2]
			if got := ask("m1", "/ui/tasks", who); got != "/ui/tasks for "+who.Name {
				t.Errorf("%s sees %s", who.Name, got)
			}
		})
	}
	all.Wait()
	if made.Load() != 2 || s.rendered() != 2 {
		t.Errorf("%d and %d pages for two who look at the same", made.Load(), s.rendered())
	}
	for what, fn := range map[string]func(){
		"no moment":         func() { ask("", "/ui/tasks", ann) },
		"another moment":    func() { ask("m0", "/ui/tasks", ann) },
		"another page":      func() { ask("m1", "/ui/tasks?x", ann) },
		"something changed": func() { s.forget(); ask("m1", "/ui/tasks", ann) },
		"the next moment":   func() { s.begin("m2"); ask("m2", "/ui/tasks", ann) },
		"nobody listens":    func() { s.begin(""); ask("", "/ui/tasks", ann) },
	} {
		s.begin("m1")
		ask("m1", "/ui/tasks", ann)
		before := made.Load()
		if fn(); made.Load() != before+1 {
			t.Errorf("%s: an old page", what)
		}
	}
	s.begin("m3")
	for i := range 2 * maxShared {
		ask("m3", "/ui/tasks?"+strings.Repeat("x", i), ann)
	}
	if len(s.pages) != maxShared || s.rendered() != 2*maxShared {
		t.Errorf("%d pages are kept of %d", len(s.pages), s.rendered())
	}
}
