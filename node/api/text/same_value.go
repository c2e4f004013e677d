package text

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Same reports whether two JSON values are equal, ignoring member order and number formatting.
// Empty input equals null. An object with duplicate keys equals only identical bytes, because
// parsers disagree on which key wins.
func Same(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, ok := read(a)
	if !ok {
		return false
	}
	y, ok := read(b)
	return ok && equal(x, y)
}

// Digest returns a hash that is equal for values that are the [Same]. It is stable across
// releases.
func Digest(b []byte) [32]byte {
	if v, ok := read(b); ok {
		return sha256.Sum256(appendCanonical(nil, v))
	}
	return sha256.Sum256(append([]byte{'!'}, b...))
}

func appendCanonical(dst []byte, v any) []byte {
	switch v := v.(type) {
	case map[string]any:
		dst = append(dst, '{')
		for _, name := range slices.Sorted(maps.Keys(v)) {
			dst = appendCanonical(appendCanonical(dst, name), v[name])
		}
		return append(dst, '}')
	case []any:
		dst = append(dst, '[')
		for _, item := range v {
			dst = appendCanonical(dst, item)
		}
		return append(dst, ']')
	case json.Number:
		d := decimalOf(string(v))
		return fmt.Appendf(dst, "#%t %s %d %s;", d.negative, d.digits, d.power, d.text)
	case string:
		return fmt.Appendf(dst, "%d:%s", len(v), v)
	case bool:
		return strconv.AppendBool(dst, v)
	}
	return append(dst, "null"...)
}

// read parses b. Empty input is null.
func read(b []byte) (v any, ok bool) {
	if len(b) == 0 {
		return nil, true
	}
	if JSON(b) != nil {
		return nil, false
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return value(d)
}

// value decodes the next value from valid JSON. ok is false if an object has duplicate keys.
func value(d *json.Decoder) (v any, ok bool) {
	t, err := d.Token()
	open, nested := t.(json.Delim)
	if err != nil || !nested {
		return t, err == nil
	}
	list, object := []any{}, map[string]any{}
	for d.More() {
		name := ""
		if open == '{' {
			t, _ := d.Token()
			name, _ = t.(string)
			if _, twice := object[name]; twice {
				return nil, false
			}
		}
		v, ok := value(d)
		if !ok {
			return nil, false
		}
		if open == '{' {
			object[name] = v
		} else {
			list = append(list, v)
		}
	}
	_, err = d.Token()
	if open == '{' {
		return object, err == nil
	}
	return list, err == nil
}

func equal(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		if !ok || len(a) != len(b) {
			return false
		}
		for name, v := range a {
			if w, ok := b[name]; !ok || !equal(v, w) {
				return false
			}
		}
		return true
	case []any:
		b, ok := b.([]any)
		if !ok || len(a) != len(b) {
			return false
		}
		for i := range a {
			if !equal(a[i], b[i]) {
				return false
			}
		}
		return true
	case json.Number:
		b, ok := b.(json.Number)
		return ok && (a == b || decimalOf(string(a)) == decimalOf(string(b)))
	}
	return a == b
}

// decimal is an exact number: digits, without leading or trailing zeros, times ten to the power.
type decimal struct {
	digits   string
	power    int
	negative bool
	text     string // the original text, set instead if the exponent is out of range
}

func decimalOf(s string) (d decimal) {
	number, exponent, _ := strings.Cut(strings.ToLower(s), "e")
	if exponent != "" {
		var err error
		if d.power, err = strconv.Atoi(exponent); err != nil || d.power > 1<<30 || d.power < -1<<30 {
			return decimal{text: s}
		}
	}
	number, d.negative = strings.CutPrefix(number, "-")
	whole, fraction, _ := strings.Cut(number, ".")
	digits := whole + fraction
	d.digits = strings.TrimRight(digits, "0")
	d.power += len(digits) - len(d.digits) - len(fraction)
	if d.digits = strings.TrimLeft(d.digits, "0"); d.digits == "" {
		return decimal{}
	}
	return d
}
