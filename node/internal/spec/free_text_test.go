package spec

import "testing"

func TestTruncateKeepsCharactersWhole(t *testing.T) {
	const s = "a€😀" // 1, 3 and 4 bytes
	for limit, want := range []string{"", "a", "a", "a", "a€", "a€", "a€", "a€", s, s} {
		if got := Truncate(s, limit); got != want {
			t.Errorf("Truncate to %d bytes = %q, want %q", limit, got, want)
		}
		if want != s {
			want += "…"
		}
		if got := Abbreviate(s, limit); got != want {
			t.Errorf("Abbreviate to %d bytes = %q, want %q", limit, got, want)
		}
	}
}
