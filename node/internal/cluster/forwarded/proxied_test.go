package forwarded

import (
	"net/http"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestProxied(t *testing.T) {
	for _, c := range []struct {
		remote, header, value string
		want                  bool
	}{
		{"10.0.0.1:4000", "Accept", "*/*", false},
		{"10.0.0.1:4000", api.SourcePortHeader, "4000", false},
		{"[fd00::1]:4000", api.SourcePortHeader, "4000", false},
		{"@", api.SourcePortHeader, "4000", false},
		{"10.0.0.1:4000", api.SourcePortHeader, "4001", true},
		{"10.0.0.1:4000", "X-Forwarded-For", "10.0.0.2", true},
		{"10.0.0.1:4000", "Via", "1.1 proxy", true},
	} {
		r := &http.Request{RemoteAddr: c.remote, Header: http.Header{}}
		r.Header.Set(c.header, c.value)
		if got := Proxied(r); got != c.want {
			t.Errorf("from %s with %s: %s: got %t, want %t", c.remote, c.header, c.value, got, c.want)
		}
	}
}
