package main

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"
)

// All list flags are trimmed, but a command after -- is not.
func TestListsAreTrimmed(t *testing.T) {
	var c struct {
		Many    []string
		One     []string `sep:"none"`
		Often   []time.Duration
		Weights map[string]int `mapsep:","`
		Command []string       `arg:"" optional:"" passthrough:""`
	}
	p, err := kong.New(&c, trimLists())
	if err != nil {
		t.Fatal(err)
	}
	_, err = p.Parse([]string{"--many", " a,b , c\td,\n e,, ", "--many=f\\, g", "--one", " a, b ", "--often", "1s, 2s", "--weights", "x=1, y = 2 ", "--", "sh", " -c ", "a, b"})
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"a", "b", "c\td", "e", "f, g"}; !slices.Equal(c.Many, want) {
		t.Errorf("%q, want %q", c.Many, want)
	}
	if want := []string{" a, b "}; !slices.Equal(c.One, want) {
		t.Errorf("%q, want %q", c.One, want)
	}
	if want := []time.Duration{time.Second, 2 * time.Second}; !slices.Equal(c.Often, want) {
		t.Errorf("%v, want %v", c.Often, want)
	}
	if want := map[string]int{"x": 1, "y": 2}; !maps.Equal(c.Weights, want) {
		t.Errorf("%v, want %v", c.Weights, want)
	}
	if want := []string{"sh", " -c ", "a, b"}; !slices.Equal(c.Command, want) && !slices.Equal(c.Command, append([]string{"--"}, want...)) {
		t.Errorf("%q, want %q", c.Command, want)
	}
}

// The real command line trims its lists.
func TestCommandTrimsLists(t *testing.T) {
	var errs strings.Builder
	if code := run([]string{"status", "--api", "http://127.0.0.1:1, ftp://x"}, nil, nil, &errs); code != exitUsage || !strings.Contains(errs.String(), `"ftp://x"`) {
		t.Errorf("exit code %d: %s", code, &errs)
	}
}
