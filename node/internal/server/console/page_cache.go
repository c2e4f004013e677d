package console

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync"

	"github.com/quorate/quorate/node/api"
)

// momentHeader carries the ID of the change notification that made a page reload.
const momentHeader = "Quorate-Moment"

// maxShared limits the cached pages per notification, at about 80 kB each. Further pages are
// rendered per request.
const maxShared = 64

// pageCache caches the pages rendered since the last change notification. Browsers that show the same
// page reload it together and share one rendering. A normal page load bypasses the cache.
type pageCache struct {
	mu     sync.Mutex
	moment string // ID of the last notification; empty without listeners
	pages  map[string]*cachedResponse
	made   int // pages rendered since that notification
}

// begin resets the cache for a new notification.
func (s *pageCache) begin(moment string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.moment, s.pages, s.made = moment, map[string]*cachedResponse{}, 0
}

// rendered returns the number of pages rendered since the last notification.
func (s *pageCache) rendered() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.made
}

// forget clears the cached pages after a change.
func (s *pageCache) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.pages)
}

// of returns the cache entry for a live reload, or nil if the request must be rendered separately.
func (s *pageCache) of(r *http.Request, who api.Caller) *cachedResponse {
	moment := r.Header.Get(momentHeader)
	if r.Method != http.MethodGet || moment == "" {
		return nil
	}
	fleets := visibleFleets(who)
	if !who.Proven() {
		who = api.Caller{} // pages do not show an unauthenticated caller's name, so such callers can share an entry
	}
	_, err := r.Cookie(cookie)
	key := fmt.Sprintf("%q %v %s %q %q %q %q", r.URL.RequestURI(), err == nil, fleets, who.Name, who.Known, who.Roles, who.Agents)
	s.mu.Lock()
	defer s.mu.Unlock()
	if moment != s.moment {
		return nil
	}
	c := s.pages[key]
	if c == nil {
		if s.made++; len(s.pages) >= maxShared {
			return nil
		}
		c = &cachedResponse{}
		s.pages[key] = c
	}
	return c
}

// cachedResponse is a response shared by several requests. The first request renders it while the others
// wait.
type cachedResponse struct {
	once   sync.Once
	header http.Header
	status int
	whole  bool
	body   bytes.Buffer
}

func (c *cachedResponse) Header() http.Header         { return c.header }
func (c *cachedResponse) WriteHeader(status int)      { c.status = status }
func (c *cachedResponse) Write(b []byte) (int, error) { return c.body.Write(b) }

// answer writes the shared response, and calls serve once to render it. Rendering continues even if the first
// request is cancelled.
func (c *cachedResponse) answer(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
	c.once.Do(func() {
		c.header, c.status = http.Header{}, http.StatusOK
		serve(c, r.WithContext(context.WithoutCancel(r.Context())))
		c.whole = true
	})
	if !c.whole { // the first request panicked
		serve(w, r)
		return
	}
	for name, values := range c.header {
		w.Header()[name] = values
	}
	w.WriteHeader(c.status)
	_, _ = w.Write(c.body.Bytes())
}
