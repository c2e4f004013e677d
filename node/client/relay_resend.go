package client

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync"
)

// maxResendBytes is the size of the largest proxied request that a relay can send to a second node.
const maxResendBytes = 4 << 20

// resendable keeps a copy of a request body while it is sent, so that the request can go to another node if the
// first one is stopping.
type resendable struct {
	mu   sync.Mutex // a transport may still read after its round trip has returned
	rest io.Reader
	seen []byte
}

// newResendable returns nil unless r is a proxied call with a small body of known size.
func newResendable(r *http.Request) *resendable {
	if !strings.HasPrefix(r.URL.Path, "/v1/proxy/") || r.ContentLength < 0 || r.ContentLength > maxResendBytes {
		return nil
	}
	return &resendable{rest: r.Body}
}

// request returns r with a body that starts at its first byte.
func (b *resendable) request(r *http.Request) *http.Request {
	if b == nil || r.Body == nil {
		return r
	}
	out := *r
	out.Body = io.NopCloser(&resendReader{body: b})
	return &out
}

type resendReader struct {
	body *resendable
	at   int
}

func (r *resendReader) Read(p []byte) (n int, err error) {
	b := r.body
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.at < len(b.seen) {
		n = copy(p, b.seen[r.at:])
	} else if n, err = b.rest.Read(p); n > 0 {
		b.seen = append(b.seen, p[:n]...)
	}
	if r.at += n; err == io.EOF {
		b.rest = bytes.NewReader(nil) // the server may have closed the body since
	}
	return n, err
}
