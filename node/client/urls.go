package client

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// baseURL normalizes a user-supplied node address. Without a scheme, it is parsed by [api.Address]
// with default port 7700. With a scheme or a path, it is a URL and defaults to the scheme's port.
func baseURL(text, scheme string) (string, error) {
	u := strings.TrimSpace(text)
	if !strings.Contains(u, "://") {
		if first, _, ok := strings.Cut(u, "/"); ok && slices.Contains([]string{"http", "http:", "https", "https:"}, strings.ToLower(first)) { // a typo such as http:/n1
			return "", fmt.Errorf("client: invalid node address %q: use http://host:port or https://host:port", text)
		}
		if u = strings.TrimSuffix(u, "/"); !strings.ContainsAny(u, "/?@") {
			addr, err := api.Address(u, api.APIPort)
			if err != nil {
				return "", fmt.Errorf("client: node address: %w", err)
			}
			u = addr
		}
		u = scheme + "://" + u
	}
	p, err := url.Parse(u)
	if err != nil || p.Host == "" || p.Scheme != "http" && p.Scheme != "https" {
		return "", fmt.Errorf("client: invalid node address %q: use http://host:port or https://host:port", text)
	}
	if _, err := api.Address(net.JoinHostPort(p.Hostname(), cmp.Or(p.Port(), "80")), 0); err != nil {
		return "", fmt.Errorf("client: invalid node address %q: %w", text, err)
	}
	return strings.TrimSuffix(u, "/"), nil
}
