package client

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api/textfile"
)

const (
	tokenFileInterval = time.Second     // between reads of a token file
	tokenFileWait     = 2 * time.Minute // for a refused token's replacement; Kubernetes updates a mounted Secret late
)

// tokenSource holds a client's token. It follows a file at once. It follows a login only after a refusal, because a
// person may log in with other roles while a worker runs.
type tokenSource struct {
	file   string
	reload func() string

	mu        sync.Mutex // guards the fields below
	token     string
	readAt    time.Time
	refusedAt time.Time // zero until this token is refused
}

func withoutSpace(s string) string { return strings.Join(strings.Fields(s), "") }

func bearerOf(req *http.Request) string {
	return strings.TrimPrefix(req.Header.Get("Authorization"), "Bearer ")
}

// ReadTokenFile returns the token in a file; see [Config.TokenFile].
func ReadTokenFile(path string) (string, error) {
	b, err := textfile.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("cannot read the token file: %w", err)
	}
	token := withoutSpace(string(b))
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r < '!' || r > '~' }) {
		return "", fmt.Errorf("%s contains no token; save the output of `quorate token create` in it", path)
	}
	return token, nil
}

func (s *tokenSource) configure(cfg Config) (err error) {
	s.token = withoutSpace(cfg.Token)
	switch {
	case s.token == "" && cfg.TokenFile != "":
		s.file = cfg.TokenFile
		s.token, err = ReadTokenFile(s.file)
		s.reload = func() string {
			token, _ := ReadTokenFile(s.file) // it may be missing or empty while it is replaced
			return token
		}
	case cfg.ReloadToken != nil && withoutSpace(cfg.ReloadToken()) == s.token:
		s.reload = cfg.ReloadToken
	}
	return err
}

func (s *tokenSource) current() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != "" && time.Since(s.readAt) >= tokenFileInterval {
		s.read()
	}
	return s.token
}

// latest is like current, but always reads the token file.
func (s *tokenSource) latest() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != "" {
		s.read()
	}
	return s.token
}

// read reloads the token. Call with the lock held.
func (s *tokenSource) read() {
	s.readAt = time.Now()
	if token := cmp.Or(withoutSpace(s.reload()), s.token); token != s.token {
		s.token = token
		s.refusedAt = time.Time{}
	}
}

// refused records that the cluster has refused a token, and reports whether to try again.
func (s *tokenSource) refused(token string, mayWait bool) bool {
	if s.reload == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if token == s.token {
		s.read()
	}
	if token != s.token {
		return true
	}
	if s.refusedAt.IsZero() {
		s.refusedAt = time.Now()
	}
	return mayWait && s.file != "" && time.Since(s.refusedAt) < tokenFileWait
}
