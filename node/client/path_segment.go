package client

import (
	"net/url"
	"strings"
)

// segment escapes name as a URL path segment. It also escapes "." and "..", which servers and
// proxies would otherwise resolve.
func segment(name string) string {
	if name == "." || name == ".." {
		return strings.ReplaceAll(name, ".", "%2E")
	}
	return url.PathEscape(name)
}
