package node

import (
	"regexp"
	"strings"
	"testing"
)

func TestDefaultNodeID(t *testing.T) {
	for host, want := range map[string]string{"N2.example.com": "n2", "": "node", "ann's mac": "node", strings.Repeat("a", 64): "a{54}"} {
		id := defaultNodeID(host)
		if !regexp.MustCompile("^"+want+"-[0-9a-f]{8}$").MatchString(id) || id == defaultNodeID(host) {
			t.Errorf("host %q: got %q, want %s with a random suffix", host, id, want)
		}
	}
}
