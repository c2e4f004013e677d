package main

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFlagValueNotations(t *testing.T) {
	const day = 24 * time.Hour
	for in, want := range map[string]time.Duration{"0": 0, "0s": 0, "90s": 90 * time.Second, "1h30m": 90 * time.Minute, "90d": 90 * day, "1.5d": 36 * time.Hour, "2w": 14 * day, "1w2d3h": 9*day + 3*time.Hour} {
		if got, err := parseDuration(in); err != nil || time.Duration(got) != want {
			t.Errorf("%s: %v, %v", in, time.Duration(got), err)
		}
	}
	for in, want := range map[string]int64{"0": 0, "-1": -1, "1048576": 1 << 20, "10GiB": 10 << 30, "10 gib": 10 << 30, "512MB": 512e6, "1.5MiB": 3 << 19, "4Ki": 4096, "0x10": 16} {
		if got, err := parseBytes(in); err != nil || got != want {
			t.Errorf("%s: %d, %v", in, got, err)
		}
	}
	for parse, cases := range map[*func(string) (int64, error)]map[string]string{
		new(parseDuration): {"-5m": "is negative", "5": "not a duration", "": "not a duration", "d": "not a duration", "1d-2h": "not a duration", "soon": "want one such as", "999999999w": "not a duration"},
		new(parseBytes):    {"10G": "write 10GiB (1024) or 10GB (1000)", "010": "octal", "ten": "not a size", "1.5": "not a size", "1.3B": "not a whole number", "99999999TiB": "too large"},
		new(parseWhole):    {"010": "octal", "08": "octal", "1.5": "not an integer", "ten": "not an integer", "": "not an integer"},
	} {
		for in, want := range cases {
			if n, err := (*parse)(in); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %d, %v, want %q", in, n, err, want)
			}
		}
	}
}

// FuzzWrittenValues checks that parseDuration is never negative and agrees with time.ParseDuration.
func FuzzWrittenValues(f *testing.F) {
	for _, s := range []string{"1w2d3h", "-1s", "1.d", "..d", "5e3d", "1h1h", "9223372036854775807ns", "106751d"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := parseDuration(s)
		if d, goErr := time.ParseDuration(s); goErr == nil && d >= 0 && (err != nil || got != int64(d)) {
			t.Errorf("%q: %d, %v, want %d", s, got, err, d)
		}
		if err == nil && got < 0 {
			t.Errorf("%q: %d", s, got)
		}
		_, _ = parseBytes(s)
	})
}

// TestConfigValuesStayLiteral checks that configuration values keep their literal text, with or without a
// byte-order mark.
func TestConfigValuesStayLiteral(t *testing.T) {
	const file = "# by hand\r\nnode-id: 010\r\ncluster: 1.10\r\ndata-dir:\r\nshards: ~\r\njoin: [a:1, 0x10, ]\r\nfleet-weight: {prod: 3, 007: 1}\r\ninsecure-listen: True\r\nallowed-by: ann, bob\r\ntwo: &x 1_000\r\nthree: *x\r\n"
	for _, text := range []string{file, "\uFEFF" + file, "---\n" + file} {
		got, err := configValues(strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		if list, ok := got["join"].([]any); !ok || !slices.Equal(list[:2], []any{"a:1", "0x10"}) {
			t.Errorf("%v", got["join"])
		}
		if m, ok := got["fleet-weight"].(map[string]any); !ok || !maps.Equal(m, map[string]any{"prod": "3", "007": "1"}) {
			t.Errorf("%v", got["fleet-weight"])
		}
		delete(got, "join")
		delete(got, "fleet-weight")
		if want := map[string]any{"node-id": "010", "cluster": "1.10", "insecure-listen": "True", "allowed-by": "ann, bob", "two": "1_000", "three": "1_000"}; !maps.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	}
	for text, want := range map[string]string{"a: 1\n---\nb: 2\n": "line 3: a second document", "a: Gr\xf6\xdfe\n": "line 1, byte 6: 0xf6 is not UTF-8", "- a\n": "mapping", "a: 1\na: 2\n": "already defined"} {
		if v, err := configValues(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v, want %q", text, v, err, want)
		}
	}
}

// TestHookFlag checks that a hook can be a capability or an object, and that --on-failure applies
// to both.
func TestHookFlag(t *testing.T) {
	for _, c := range []struct{ given, onFailure, want string }{
		{"check", "", `{"action":"check"}`},
		{"undo:web", "task", `{"action":"undo","target":"web","on_failure":"task"}`},
		{` {"action":"undo"}`, "session", `{"action":"undo","on_failure":"session"}`},
		{`{"action":"undo","on_failure":"task"}`, "task", `{"action":"undo","on_failure":"task"}`},
		{`{"action":"undo","on_failure":"task"}`, "session", `error: --rollback sets on_failure to "task"`},
		{`["check"]`, "", `error: --rollback is ["check"]: want ACTION`},
		{`"check"`, "", `error: --rollback is "check": want ACTION`},
		{`{check}`, "", `error: --rollback is not JSON`},
		{"", "", ""},
	} {
		b, err := hookFlag("--rollback", c.given, c.onFailure)
		got := string(b)
		if err != nil {
			got = "error: " + err.Error()
		}
		if got != c.want && (err == nil || !strings.HasPrefix(got, c.want)) {
			t.Errorf("%s, %q: %s, want %s", c.given, c.onFailure, got, c.want)
		}
	}
}
