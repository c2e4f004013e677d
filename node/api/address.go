package api

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// Default ports of a node.
const (
	APIPort    = 7700
	PeerPort   = 7701
	GossipPort = 7702
)

// Address normalizes a user-supplied address to host:port. A bare host gets the given port, and a
// bare port gets the loopback address. Address checks syntax only and does not resolve the host.
func Address(text string, port int) (string, error) {
	text = strings.TrimSpace(text)
	if n, ok := portNumber(text); ok {
		return net.JoinHostPort("127.0.0.1", n), nil
	}
	host, named := text, strconv.Itoa(port)
	if isIPv6(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")) && strings.HasPrefix(text, "[") == strings.HasSuffix(text, "]") {
		host = strings.Trim(text, "[]")
	} else if strings.Contains(text, ":") {
		var err error
		if host, named, err = net.SplitHostPort(text); err != nil {
			return "", badAddress(text)
		}
	}
	n, ok := portNumber(named)
	if !ok { // a service name, as in localhost:http
		known, err := net.LookupPort("tcp", named)
		if err != nil || named == "" {
			return "", badAddress(text)
		}
		n = strconv.Itoa(known)
	}
	if text == "" || host != "" && !isHost(host) {
		return "", badAddress(text)
	}
	return net.JoinHostPort(host, n), nil
}

// AddressError reports an invalid address.
type AddressError struct{ Text, Why string }

func (e *AddressError) Error() string { return fmt.Sprintf("%q is %s", e.Text, e.Why) }

func badAddress(text string) error {
	return &AddressError{text, "not an address: use HOST:PORT such as 10.0.0.5:7700, a host, or a local port"}
}

// portNumber parses a numeric port and returns it without leading zeros.
func portNumber(s string) (string, bool) {
	if strings.Trim(s, "0123456789") != "" {
		return "", false
	}
	n, err := strconv.ParseUint(s, 10, 16)
	return strconv.FormatUint(n, 10), err == nil
}

func isIPv6(s string) bool {
	ip, err := netip.ParseAddr(s)
	return err == nil && ip.Is6() && !strings.ContainsFunc(ip.Zone(), notInName)
}

// isHost reports whether s is an IP address or a valid host name. A name that ends in a numeric
// label is treated as a mistyped IP address.
func isHost(s string) bool {
	if ip, err := netip.ParseAddr(s); err == nil {
		return ip.Is4() || isIPv6(s)
	}
	labels := strings.Split(strings.TrimSuffix(s, "."), ".")
	for _, l := range labels {
		if l == "" || len(l) > 63 || strings.ContainsFunc(l, notInName) {
			return false
		}
	}
	return len(s) <= 253 && strings.Trim(labels[len(labels)-1], "0123456789") != ""
}

func notInName(r rune) bool {
	return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' || r == '_')
}
