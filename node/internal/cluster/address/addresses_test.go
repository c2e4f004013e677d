package address

import "testing"

func TestAdvertisedAddress(t *testing.T) {
	for in, want := range map[string]string{
		"10.0.0.5":       "10.0.0.5:7701",
		" n2:1 ":         "n2:1",
		"0.0.0.0:7701":   "",
		"[::]:7701":      "",
		"::ffff:0.0.0.0": "",
		":7701":          "",
		"n 2":            "",
	} {
		if got, err := ParseAdvertised(in, 7701); (err == nil) != (want != "") || err == nil && got != want {
			t.Errorf("%q: %q, %v; want %q", in, got, err, want)
		}
	}
	for _, x := range [][3]string{{"10.0.0.5:1", "n1:2", "10.0.0.5:1"}, {"[::]:1", "n1:2", "n1:1"}, {"0.0.0.0:1", "[::]:2", ""}, {"", "n1:2", ""}} {
		if got := ResolveWildcard(x[0], x[1]); got != x[2] {
			t.Errorf("%s beside %s: %q, want %q", x[0], x[1], got, x[2])
		}
	}
}

func TestSameAddress(t *testing.T) {
	for _, x := range []struct {
		a, b string
		want bool
	}{
		{"localhost:7701", "127.0.0.1:7701", true},
		{"localhost:7701", "127.0.0.1:7702", false},
		{"127.0.0.1:7701", "127.0.0.2:7701", false},
		{"[::ffff:127.0.0.1]:7701", "127.0.0.1:7701", true},
		{"anything", "anything", true},
	} {
		if got := Same(t.Context(), x.a, x.b); got != x.want {
			t.Errorf("%s and %s: %v", x.a, x.b, got)
		}
	}
}
