package faultnet

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// recorder is a transport that counts the requests with each body and to each host.
type recorder struct {
	mu            sync.Mutex
	bodies, hosts map[string]int
}

func (r *recorder) RoundTrip(req *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(req.Body)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bodies[string(body)]++
	r.hosts[req.URL.Host]++
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, err
}

func TestUnreliableDelaysAndDuplicatesUntilHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests = 200
		received := &recorder{bodies: map[string]int{}, hosts: map[string]int{}}
		transport := NewUnreliable(received, []string{"first", "second"}, 1)
		send := func() (took time.Duration) {
			began := time.Now()
			for i := range requests {
				resp, err := (&http.Client{Transport: transport}).Post("http://first/", "text/plain", strings.NewReader(strconv.Itoa(i)))
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
			}
			return time.Since(began)
		}
		if send() == 0 || transport.Delays.Load() == 0 {
			t.Error("no request was delayed")
		}
		transport.Heal()
		if took := send(); took > 0 {
			t.Errorf("the healed transport took %v, want no delay", took)
		}
		duplicates := int(transport.Duplicates.Load())
		if got := received.hosts["first"] + received.hosts["second"]; got != 2*requests+duplicates || received.hosts["second"] == 0 {
			t.Errorf("the hosts got %v, want %d requests and %d duplicates, some at the second host", received.hosts, 2*requests, duplicates)
		}
		if len(received.bodies) != requests {
			t.Errorf("got %d different bodies, want %d", len(received.bodies), requests)
		}
	})
}
