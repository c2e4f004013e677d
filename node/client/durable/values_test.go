package durable

import (
	"context"
	"encoding/json"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestFingerprint(t *testing.T) {
	type args struct{ id, cents int }
	type grown struct{ added, cents, id int }
	type counter struct {
		sync.Mutex
		Calls int
	}
	type ring struct{ Left, Right *ring }
	cycle, now := &ring{}, time.Now()
	cycle.Left, cycle.Right = cycle, cycle
	seen := map[string]bool{}
	for i, same := range [][]any{
		{args{1, 2}, &args{1, 2}, grown{added: 0, id: 1, cents: 2}}, {args{2, 1}},
		{map[string]int{"a": 1, "b": 2}, map[string]any{"b": 2, "a": 1}}, {map[string]int{"a": 2, "b": 1}},
		{[]string{"a", "b"}}, {[]string{"b", "a"}}, {[]string{"ab"}}, {[]int{0}}, {[]int{0, 0}},
		{now, now.UTC()}, {big.NewInt(1)}, {big.NewInt(2)},
		{&counter{Calls: 1}, &counter{Calls: 2}, t.Context(), context.Background(), t.Log},
		{nil, cycle},
	} {
		for _, v := range same {
			if got := fingerprint(v); got != fingerprint(same[0]) || seen[got] {
				t.Errorf("group %d: a %T has the fingerprint %q", i, v, got)
			}
		}
		seen[fingerprint(same[0])] = true
	}
	if got := fingerprint(map[string]any{"a": []any{args{1, 2}, 1.5, true, time.Unix(1, 0)}}); got != "go:4a13e0c5cabf3017" {
		t.Errorf("the fingerprint is now %s, so saved steps no longer match", got)
	}
}

func TestRoundTrip(t *testing.T) {
	type value struct {
		Any    any
		List   []value `json:",omitempty"`
		At     time.Time
		Cache  int `json:"-"`
		hidden time.Time
	}
	for path, v := range map[string]value{
		"":                          {Any: map[string]any{"n": 1, "l": []string{"a"}, "raw": json.RawMessage("{}")}, List: []value{}, At: time.Now(), Cache: 1},
		"v.List[0].hidden":          {List: []value{{hidden: time.Now()}}},
		"v.Any.(durable.value)":     {Any: value{}},
		"v.Any[0] does not survive": {Any: []int64{1<<60 + 1}},
		"v.Any does not survive":    {Any: "\xff"},
	} {
		if err := checkPayload("v", v); (err == nil) != (path == "") || err != nil && !strings.Contains(err.Error(), path) {
			t.Errorf("got %v, want %q", err, path)
		}
	}
}
