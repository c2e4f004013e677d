package api

import (
	"net"
	"strings"
	"testing"
)

func TestAddress(t *testing.T) {
	for in, want := range map[string]string{
		"7700":                  "127.0.0.1:7700",
		"0":                     "127.0.0.1:0",
		"07710":                 "127.0.0.1:7710",
		"127.0.0.1":             "127.0.0.1:7701",
		"127.0.0.1:7710":        "127.0.0.1:7710",
		" n1:7710\t":            "n1:7710",
		"n1":                    "n1:7701",
		"web_db-1.lan.":         "web_db-1.lan.:7701",
		"0.0.0.0":               "0.0.0.0:7701",
		":7700":                 ":7700",
		"::":                    "[::]:7701",
		"::1":                   "[::1]:7701",
		"[::1]":                 "[::1]:7701",
		"[fd00::2]:80":          "[fd00::2]:80",
		"fe80::1%eth0":          "[fe80::1%eth0]:7701",
		"localhost:http":        "localhost:80",
		"3com.example":          "3com.example:7701",
		"":                      "",
		"   ":                   "",
		"n1 n2":                 "",
		"n1:7700 n2:7700":       "",
		"77000":                 "",
		"n1:77000":              "",
		"n1:-1":                 "",
		"n1:":                   "",
		"n1:7700:7701":          "",
		"http://n1:7700":        "",
		"256.0.0.1":             "",
		"10.0.0":                "",
		"10.0.0.1.":             "",
		"n1..lan":               "",
		"bücher.example":        "",
		"n1:nothing-like-it":    "",
		strings.Repeat("a", 64): "",
		"[n1":                   "",
		"n1]":                   "",
		"[n1]":                  "",
		"[10.0.0.1":             "",
	} {
		got, err := Address(in, PeerPort)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v; want %q", in, got, err, want)
		}
	}
}

// FuzzAddress checks that a parsed address is host:port and parses to itself.
func FuzzAddress(f *testing.F) {
	for _, s := range []string{"7700", "n1", "[::1]:1", "::ffff:1.2.3.4", "a:http", ":0", "[]:1", "%:1", "fe80::%a b"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		a, err := Address(s, APIPort)
		if err != nil {
			return
		}
		if _, _, err := net.SplitHostPort(a); err != nil || strings.ContainsAny(a, " \t\r\n,/\x00") {
			t.Errorf("%q gives %q: %v", s, a, err)
		}
		if again, err := Address(a, 1); err != nil || again != a {
			t.Errorf("%q parses to %q, which parses to %q, %v", s, a, again, err)
		}
	})
}
