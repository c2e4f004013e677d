package text

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestSame(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{`{"a":1,"b":[2,{"c":3,"d":4}]}`, ` { "b" : [2, {"d":4,"c":3}], "a":1 } `, true},
		{`[1,2]`, `[2,1]`, false},
		{`{"a":null}`, `{}`, false},
		{`{"a":null}`, `{"a":null }`, true},
		{`{"a":{}}`, `{"a":[]}`, false},
		{`"\u00e9"`, `"é"`, true},
		{`1.50`, `15e-1`, true},
		{`-0`, `0.0`, true},
		{`100`, `1E+2`, true},
		{`1`, `-1`, false},
		{`9007199254740993`, `9007199254740992`, false},
		{`0.1`, `0.10000000000000001`, false},
		{`1e999999999999999999999`, `1e999999999999999999998`, false},
		{`10e2147483648`, `1e2147483649`, false}, // huge exponents are compared as text
		{`{"a":1,"a":2}`, `{"a":2}`, false},
		{`{"a":null,"a":2}`, `{"a":2}`, false},
		{`{"a":1,"a":2}`, `{"a":1,"a":2}`, true},
		{``, `null`, true},
		{``, `{}`, false},
		{`true`, `"true"`, false},
		{strings.Repeat("[", 20_000), strings.Repeat("[", 20_001), false},
	} {
		if Same([]byte(c.a), []byte(c.b)) != c.same || Same([]byte(c.b), []byte(c.a)) != c.same {
			t.Errorf("%.40s and %.40s: want %v", c.a, c.b, c.same)
		}
	}
}

// scrambled encodes a value with its object members shuffled.
func scrambled(r *rand.Rand, v any) string {
	text := func(v any) string { b, _ := json.Marshal(v); return string(b) }
	var parts []string
	switch v := v.(type) {
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, text(k)+" :"+scrambled(r, v[k]))
		}
		r.Shuffle(len(parts), func(i, k int) { parts[i], parts[k] = parts[k], parts[i] })
		return "{" + strings.Join(parts, ", ") + "}"
	case []any:
		for _, x := range v {
			parts = append(parts, scrambled(r, x))
		}
		return "[" + strings.Join(parts, " ,") + "]"
	}
	return text(v)
}

// FuzzSame checks that equality ignores member order and detects added content.
func FuzzSame(f *testing.F) {
	for _, s := range []string{`{"a":1,"b":{"c":[1,2.5,"x"],"d":null}}`, `[]`, `[{"x":1e3},{"x":"\u2028<"}]`, `-1.0e-2`, `{"":{}}`} {
		f.Add([]byte(s), uint64(1))
	}
	f.Fuzz(func(t *testing.T, b []byte, seed uint64) {
		if _, ok := read(b); !ok || len(b) == 0 {
			return
		}
		var plain any
		d := json.NewDecoder(strings.NewReader(string(b)))
		d.UseNumber()
		if err := d.Decode(&plain); err != nil {
			t.Fatalf("%q: %v", b, err)
		}
		other := scrambled(rand.New(rand.NewPCG(seed, 1)), plain)
		if !Same(b, []byte(other)) {
			t.Errorf("%q is not %q", b, other)
		}
		if Same(b, []byte("["+other+"]")) || Same([]byte(`{"x":`+other+`}`), []byte(`{"x":`+other+`,"y":0}`)) {
			t.Errorf("%q equals a different value", b)
		}
	})
}
