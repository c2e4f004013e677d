package client

import "testing"

func TestURLs(t *testing.T) {
	for _, u := range []string{"", "ftp://x", "http://", "://", "http://[::1", "http://7700", "http://a b", "77000", "n1 n2", "n1:", "http://n1:77000", "http//n1", "http:/n1:7700", "HTTPS:n1/"} {
		if _, err := New(Config{URLs: []string{u}}); err == nil {
			t.Errorf("%q was accepted as a node address", u)
		}
	}
	for given, want := range map[string]string{
		"127.0.0.1:7700":     "http://127.0.0.1:7700",
		"http://host:1/":     "http://host:1",
		"https://host":       "https://host", // 443
		"[::1]:7700":         "http://[::1]:7700",
		"7710":               "http://127.0.0.1:7710",
		"127.0.0.1":          "http://127.0.0.1:7700",
		" n1 ":               "http://n1:7700",
		"::1":                "http://[::1]:7700",
		"web.lan/quorate/":   "http://web.lan/quorate", // a proxy URL
		"http://:7700":       "http://:7700",
		"https://u:p@h:1/q/": "https://u:p@h:1/q",
	} {
		c, err := New(Config{URLs: []string{given}})
		if err != nil {
			t.Errorf("%q: %v", given, err)
		} else if got := c.nodes.current().url; got != want {
			t.Errorf("%q: %s, want %s", given, got, want)
		}
	}
}
