package route

import (
	"net"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/internal/testhook"
)

// Direct returns a client for other nodes' APIs. It ignores the environment's
// proxy settings and keeps no connections.
func Direct(dial testhook.Dial) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: dial.Or(&net.Dialer{Timeout: 2 * time.Second}), DisableKeepAlives: true}}
}
