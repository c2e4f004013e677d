package node

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/address"
)

func TestAdvertise(t *testing.T) {
	for text, want := range map[string]addresses{
		"":                     {},
		" 10.0.0.5 ":           {"10.0.0.5:0", "10.0.0.5:0", "10.0.0.5:0"},
		"n1.lan":               {"n1.lan:0", "n1.lan:0", "n1.lan:0"},
		"fd00::5":              {"[fd00::5]:0", "[fd00::5]:0", "[fd00::5]:0"},
		"api=web:80, peer=n1,": {"web:80", "n1:0", ""},
		"gossip=[fd00::5]:1":   {"", "", "[fd00::5]:1"},
	} {
		if a, err := parseAdvertise(text); err != nil || a != want {
			t.Errorf("%q: %+v, %v", text, a, err)
		}
	}
	for text, want := range map[string]string{
		"0.0.0.0":        "cannot be advertised",
		"api=:7700":      "cannot be advertised",
		"peer=[::]:7701": "cannot be advertised",
		"n1:7700":        "use one HOST",
		"7700":           "use one HOST",
		"n1,n2":          "use one HOST",
		"grpc=n1:1":      "use one HOST",
		"api=http://n1":  "is not an address",
		"api=n1 peer=n1": "is not an address",
		"api=n1:70000":   "is not an address",
	} {
		if a, err := parseAdvertise(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %+v, %v", text, a, err)
		}
	}
}

// A node never advertises a wildcard address.
func TestAdvertisedAddresses(t *testing.T) {
	all := addresses{"[::]:7700", "0.0.0.0:7701", ":7702"}
	for _, x := range []struct {
		what            string
		advertise, join string
		bound, want     addresses
	}{
		{"listened on", "", "", addresses{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}, addresses{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}},
		{"given", "n1", "", all, addresses{"n1:7700", "n1:7701", "n1:7702"}},
		{"given in part", "api=proxy:80,peer=10.0.0.5", "127.0.0.1:1", all, addresses{"proxy:80", "10.0.0.5:7701", "127.0.0.1:7702"}},
		{"another's host", "", "127.0.0.1:1", addresses{"[::]:7700", "10.0.0.5:7701", "127.0.0.1:7702"}, addresses{"10.0.0.5:7700", "10.0.0.5:7701", "127.0.0.1:7702"}},
	} {
		c := Config{Advertise: x.advertise, Join: strings.Fields(x.join), Logger: slog.New(slog.DiscardHandler)}
		if got := c.advertisedAddrs(t.Context(), x.bound); got != x.want {
			t.Errorf("%s: %+v, want %+v", x.what, got, x.want)
		}
	}
	c := Config{Join: []string{"127.0.0.1:1"}, Logger: slog.New(slog.DiscardHandler)}
	if got := c.advertisedAddrs(t.Context(), all); got.peer != "127.0.0.1:7701" || got.gossip != "127.0.0.1:7702" || address.IsWildcard(got.api) || !strings.HasSuffix(got.api, ":7700") {
		t.Errorf("found: %+v", got)
	}
}

// An advertised IP address is lost if the host no longer has it, or if it was a loopback fallback.
// A host name is never lost.
func TestLostAddress(t *testing.T) {
	here := []netip.Addr{netip.MustParseAddr("10.0.0.5"), netip.MustParseAddr("fd00::5")}
	for _, x := range []struct {
		told addresses
		want bool
	}{
		{addresses{"10.0.0.5:7700", "10.0.0.5:7701", "[fd00::5]:7702"}, false},
		{addresses{"10.0.0.5:7700", "10.0.0.5:7701", "10.0.0.6:7702"}, true},
		{addresses{"127.0.0.1:7700", "127.0.0.1:7701", "127.0.0.1:7702"}, true},
		{addresses{"n1:7700", "n1:7701", "n1:7702"}, false},
	} {
		if got := x.told.lost(here); got != x.want {
			t.Errorf("%+v: %t", x.told, got)
		}
	}
}
