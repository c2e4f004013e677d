package expr

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"strconv"
	"strings"
)

// MaxDigits limits the length and the exponent of a number in an evaluated value.
const MaxDigits = 1000

// Decode parses JSON for evaluation, without rounding. A number becomes a float64 if the shortest decimal form
// of that float64 is the same number, and otherwise stays a json.Number.
func Decode(raw []byte) (v any, err error) {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected text after the JSON value")
	}
	return exactNumbers(v)
}

// HasDuplicateKeys reports whether an object in raw repeats a key, given the value v that [Decode] returned for it.
// JSON parsers disagree on which of the values wins.
func HasDuplicateKeys(raw []byte, v any) bool {
	written, quoted := 0, false // every member has one colon outside of strings
	for i := 0; i < len(raw); i++ {
		switch c := raw[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == ':' && !quoted:
			written++
		}
	}
	return written != members(v)
}

func members(v any) (n int) {
	switch x := v.(type) {
	case map[string]any:
		for _, child := range x {
			n += 1 + members(child)
		}
	case []any:
		for _, child := range x {
			n += members(child)
		}
	}
	return n
}

func exactNumbers(v any) (_ any, err error) {
	switch v := v.(type) {
	case json.Number:
		return Number(v)
	case []any:
		for i := range v {
			if v[i], err = exactNumbers(v[i]); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for k, x := range v {
			if v[k], err = exactNumbers(x); err != nil {
				return nil, err
			}
		}
	}
	return v, nil
}

// Number returns a valid JSON number in the form that [Decode] gives it.
func Number(n json.Number) (any, error) {
	const exactDigits = 15 // every decimal of this length survives a conversion to float64
	f, err := n.Float64()
	if len(n) <= exactDigits && !strings.ContainsAny(string(n), "eE") {
		return f, err
	}
	digits, exponent := significant(string(n))
	if e, _ := strconv.Atoi(exponent); len(n) > MaxDigits || e > MaxDigits || e < -MaxDigits {
		return nil, fmt.Errorf("a number has more than %d digits; send it as a string", MaxDigits)
	}
	if shortest, _ := significant(strconv.FormatFloat(f, 'e', -1, 64)); err == nil && shortest == digits {
		return f, nil
	}
	return n, nil
}

// significant returns a decimal's digits without leading and trailing zeros, and its exponent.
func significant(s string) (digits, exponent string) {
	digits, exponent, _ = strings.Cut(strings.ToLower(s), "e")
	return strings.Trim(strings.Replace(digits, ".", "", 1), "-0"), exponent
}

// Rat returns the exact value of a number from [Decode] or of a Go integer, and nil for any other value.
func Rat(v any) *big.Rat {
	switch v.(type) {
	case float64, json.Number, int, int64, uint64:
		r, _ := new(big.Rat).SetString(fmt.Sprint(v)) // nil for NaN and the infinities
		return r
	}
	return nil
}
