package nodetest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// Object is a decoded JSON object.
type Object map[string]any

// At returns the value at a path such as "tasks.0.id" as text, or "" if there is none.
func (o Object) At(path string) string {
	var v any = o
	for name := range strings.SplitSeq(path, ".") {
		switch x := v.(type) {
		case map[string]any:
			v = x[name]
		case Object:
			v = x[name]
		case []any:
			i, err := strconv.Atoi(name)
			if err != nil || i >= len(x) {
				return ""
			}
			v = x[i]
		default:
			return ""
		}
	}
	if v == nil {
		return ""
	}
	return fmt.Sprint(v)
}

// Receiver is a mock server that records webhook deliveries and push notifications.
type Receiver struct {
	URL  string
	Host *Host
	Down atomic.Bool // respond with 503 and record nothing

	mu         sync.Mutex
	deliveries []Delivery
}

// Delivery is a request that a [Receiver] accepted.
type Delivery struct {
	Object // the decoded body
	Header http.Header
	Body   string
}

// NewReceiver starts a receiver on a new host, which is not on the allowlist.
func (c *Cluster) NewReceiver() *Receiver {
	c.t.Helper()
	r := &Receiver{Host: c.NewHost()}
	r.URL = r.Host.Serve(http.HandlerFunc(r.receive))
	return r
}

func (r *Receiver) receive(w http.ResponseWriter, req *http.Request) {
	b, err := io.ReadAll(req.Body)
	if err != nil || r.Down.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	d := Delivery{Header: req.Header, Body: string(b)}
	if json.Unmarshal(b, &d.Object) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.deliveries = append(r.deliveries, d)
}

// Deliveries returns the accepted requests in order of arrival.
func (r *Receiver) Deliveries() []Delivery {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.deliveries)
}
