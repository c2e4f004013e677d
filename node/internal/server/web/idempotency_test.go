package web

import (
	"slices"
	"strings"
	"testing"
)

// The header supplies the idempotency key if the body has none.
func TestIdempotencyHeader(t *testing.T) {
	const one, named = `{"action":"a","target":"b"}`, `{"action":"a","target":"b","idempotency_key":"k"}`
	for _, c := range []struct {
		name, header, body string
		keys               []string
		code               string
	}{
		{"a string", `"k 1"`, one, []string{"k 1"}, ""},
		{"a string with a quote, and a parameter", `"a\"\\b";v=1`, one, []string{`a"\b`}, ""},
		{"bare", ` 8e03978e-40d5 `, one, []string{"8e03978e-40d5"}, ""},
		{"as the body says", `"k"`, named, []string{"k"}, ""},
		{"otherwise than the body", "other", named, nil, "idempotency_key_conflict"},
		{"empty", `""`, one, nil, "bad_idempotency_key"},
		{"nothing", ` `, one, nil, "bad_idempotency_key"},
		{"no end", `"k`, one, nil, "bad_idempotency_key"},
		{"no end, escaped", `"k\"`, one, nil, "bad_idempotency_key"},
		{"something behind", `"k"l`, one, nil, "bad_idempotency_key"},
		{"an array", "b", "[" + one + "," + named + "," + one + "]", []string{"b/0", "k", "b/2"}, ""},
	} {
		f := &fake{}
		w := do(newHandler(f, Config{}), "POST", "/v1/tasks", c.body, "Idempotency-Key", c.header)
		var keys []string
		for _, s := range f.mu.specs {
			keys = append(keys, s.IdempotencyKey)
		}
		if c.code != "" {
			if e := problemOf(t, w); e.Code != c.code {
				t.Errorf("%s: %s, want %s", c.name, e.Code, c.code)
			}
		}
		if !slices.Equal(keys, c.keys) {
			t.Errorf("%s: %q, want %q", c.name, keys, c.keys)
		}
	}
	// Invalid NDJSON lines are numbered too, so each line gets the same key on a retry.
	f := &fake{}
	body := strings.Repeat(one+"\n", ndjsonChunk) + "\n{\n" + one + "\n"
	do(newHandler(f, Config{}), "POST", "/v1/tasks", body, "Idempotency-Key", "b", "Content-Type", "application/x-ndjson")
	if n := len(f.mu.specs); n != ndjsonChunk+1 || f.mu.specs[0].IdempotencyKey != "b/0" || f.mu.specs[n-1].IdempotencyKey != "b/257" {
		t.Errorf("%d tasks, the last one's key is %s", n, f.mu.specs[n-1].IdempotencyKey)
	}
}
