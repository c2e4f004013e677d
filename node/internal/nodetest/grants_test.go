//go:build integration

package nodetest_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// longLease outlasts a node's restart, and the time after which a leader asks whether a grant has arrived.
const longLease = 10 * time.Second

// grantWatcher is a transport that announces the nodes which deliver a long lease.
type grantWatcher struct {
	next  http.RoundTripper
	hosts chan string
}

func (w *grantWatcher) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := w.next.RoundTrip(request)
	if err != nil || request.URL.Path != "/v1/leases" || response.StatusCode != http.StatusOK {
		return response, err
	}
	body, err := io.ReadAll(response.Body)
	response.Body.Close()
	if err != nil {
		return nil, err
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	var granted struct{ Tasks []api.Lease }
	isLong := func(l api.Lease) bool { return l.LeaseSeconds >= longLease.Seconds() }
	if json.Unmarshal(body, &granted) == nil && slices.ContainsFunc(granted.Tasks, isLong) {
		select {
		case w.hosts <- request.URL.Host:
		default:
		}
	}
	return response, nil
}

// await returns when a node has delivered a long lease, or after the timeout.
func (w *grantWatcher) await(n *nodetest.Node, timeout time.Duration) {
	for expired := time.After(timeout); ; {
		select {
		case host := <-w.hosts:
			if strings.HasSuffix(n.URL, host) {
				return
			}
		case <-expired:
			return
		}
	}
}

// crashAfterGrant kills a follower that has just delivered a lease, before the leader asks whether the lease arrived.
func (s *simulation) crashAfterGrant(_, follower *nodetest.Node) {
	s.grants.await(follower, 10*time.Second)
	s.kill(follower, s.upTo(time.Second))
}
