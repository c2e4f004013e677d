package console

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync"

	"github.com/quorate/quorate/node/api"
)

// momentHeader names the moment that an open page was told of when it asks for itself again.
const momentHeader = "Quorate-Moment"

// maxShared is how many pages of a moment are kept, some 80 kB each. Others are rendered for
// each who asks.
const maxShared = 64

// shared keeps the pages that were rendered since the last moment at which open pages were told
// of changes. All who look at the same then ask at once, and get one rendering. Who opens a page
// gets a new one.
type shared struct {
	mu     sync.Mutex
	moment string // empty: nobody listens
	pages  map[string]*copied
	made   int // pages rendered since the moment
}

// begin lets go of the pages of the last moment.
func (s *shared) begin(moment string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.moment, s.pages, s.made = moment, map[string]*copied{}, 0
}

// rendered is how many pages of this moment were made.
func (s *shared) rendered() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.made
}

// forget has those who still ask for this moment's pages get new ones: something was changed.
func (s *shared) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.pages)
}

// of is the place of the page that a request of an open one is for; nil: it gets its own.
func (s *shared) of(r *http.Request, who api.Caller) *copied {
	moment := r.Header.Get(momentHeader)
	if r.Method != http.MethodGet || moment == "" {
		return nil
	}
	if !who.Proven() {
		who = api.Caller{Fleet: who.Fleet} // pages don't show the name
	}
	_, err := r.Cookie(cookie)
	key := fmt.Sprintf("%q %v %q", r.URL.RequestURI(), err == nil, who)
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
		c = &copied{}
		s.pages[key] = c
	}
	return c
}

// copied is an answer that several requests get: the first one makes it, and others wait.
type copied struct {
	once   sync.Once
	header http.Header
	status int
	whole  bool
	body   bytes.Buffer
}

func (c *copied) Header() http.Header         { return c.header }
func (c *copied) WriteHeader(status int)      { c.status = status }
func (c *copied) Write(b []byte) (int, error) { return c.body.Write(b) }

// answer sends what serve writes. It does not end with the request that came first.
func (c *copied) answer(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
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
