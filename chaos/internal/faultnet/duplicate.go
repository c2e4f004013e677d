package faultnet

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
)

// Duplicator forwards requests to its URLs in rotation, and can deliver requests a second time.
type Duplicator struct {
	Client *http.Client
	URLs   []string

	next   atomic.Uint64
	mu     sync.Mutex // guards copies
	copies *[]request // nil unless recording
}

type request struct {
	method, uri string
	header      http.Header
	body        []byte
}

// Record calls send and saves copies of the write requests that arrive meanwhile. The returned function
// delivers the copies again and returns how many got a response.
func (d *Duplicator) Record(send func()) (replay func(context.Context) int) {
	var copies []request
	d.recordTo(&copies)
	send()
	d.recordTo(nil)
	return func(ctx context.Context) (delivered int) {
		for _, r := range copies {
			if resp, err := d.send(ctx, r); err == nil {
				resp.Body.Close()
				delivered++
			}
		}
		return delivered
	}
}

func (d *Duplicator) recordTo(copies *[]request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.copies = copies
}

func (d *Duplicator) ServeHTTP(w http.ResponseWriter, in *http.Request) {
	body, err := io.ReadAll(in.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	r := request{in.Method, in.RequestURI, in.Header.Clone(), body}
	d.mu.Lock()
	if d.copies != nil && r.method != http.MethodGet {
		*d.copies = append(*d.copies, r)
	}
	d.mu.Unlock()
	resp, err := d.send(in.Context(), r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer resp.Body.Close()
	maps.Copy(w.Header(), resp.Header)
	w.WriteHeader(resp.StatusCode)
	if _, err := io.Copy(w, resp.Body); err != nil {
		panic(http.ErrAbortHandler) // a truncated response must not look complete
	}
}

func (d *Duplicator) send(ctx context.Context, r request) (*http.Response, error) {
	base := d.URLs[d.next.Add(1)%uint64(len(d.URLs))]
	out, err := http.NewRequestWithContext(ctx, r.method, base+r.uri, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	out.Header = r.header
	return d.Client.Do(out)
}
