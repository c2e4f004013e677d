package text

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

func errBad(code, format string, args ...any) *api.Error {
	return api.Errorf(400, 2, code, api.RetryNo, format, args...)
}

// Decode strictly decodes b into v. b must be one UTF-8 JSON value with only known fields of the
// right types. A leading byte-order mark is ignored. Valid input is parsed once; invalid input is
// parsed again to locate the error, which has status 400.
func Decode(b []byte, v any) *api.Error {
	return decode(b, v, true)
}

// Take is like [Decode], but ignores unknown fields.
func Take(b []byte, v any) *api.Error { return decode(b, v, false) }

func decode(b []byte, v any, strict bool) *api.Error {
	b = bytes.TrimPrefix(b, []byte(Mark))
	if !utf8.Valid(b) { // encoding/json would silently replace invalid bytes
		return errFault(encoding(b))
	}
	d := json.NewDecoder(bytes.NewReader(b))
	if strict {
		d.DisallowUnknownFields()
	}
	if err := d.Decode(v); err != nil {
		return decodeError(err, b, reflect.TypeOf(v), strict)
	}
	if rest := bytes.Trim(b[d.InputOffset():], " \t\r\n"); len(rest) > 0 {
		return errBad("malformed_json", "unexpected data after the JSON value: %s", Excerpt(rest))
	}
	return checkCustomers(b, reflect.TypeOf(v))
}

func errFault(f *Fault) *api.Error { return errBad("malformed_json", "at %v", f) }

// decodeError converts an encoding/json error to an API error.
func decodeError(err error, b []byte, t reflect.Type, strict bool) *api.Error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errBad("malformed_json", "the JSON is empty or truncated")
	}
	if f := JSON(b); f != nil && errors.As(err, new(*json.SyntaxError)) {
		return errFault(f)
	}
	if e := findMismatch(b, t, "", strict); e != nil {
		return e
	}
	return errBad("malformed_json", "%v", err)
}

// Misfit returns an error for the first field in the JSON b that is unknown to v or has the wrong
// type, or nil. It also checks types with a lenient UnmarshalJSON method.
func Misfit(b []byte, v any) *api.Error { return findMismatch(b, reflect.TypeOf(v), "", true) }

// findMismatch returns an error with the path of the first value in b that does not fit t, or nil. b must
// be well-formed JSON. It also checks types that implement json.Unmarshaler.
func findMismatch(b []byte, t reflect.Type, path string, strict bool) *api.Error {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	b = bytes.TrimSpace(b)
	if t == reflect.TypeFor[json.RawMessage]() || string(b) == "null" {
		return nil
	}
	self := reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
	switch {
	case self && !(t.Kind() == reflect.Struct && len(b) > 0 && b[0] == '{'), t.Kind() != reflect.Struct && t.Kind() != reflect.Slice:
		if err := json.Unmarshal(b, reflect.New(t).Interface()); err != nil {
			return errType(path, t, b, err)
		}
		return nil
	case t.Kind() == reflect.Slice:
		var items []json.RawMessage
		if json.Unmarshal(b, &items) != nil {
			return errType(path, t, b, nil)
		}
		for i, item := range items {
			if e := findMismatch(item, t.Elem(), fmt.Sprintf("%s[%d]", path, i), strict); e != nil {
				return e
			}
		}
		return nil
	}
	return findFieldMismatch(b, t, path, strict)
}

// findFieldMismatch is findMismatch for an object. It checks the fields in document order.
func findFieldMismatch(b []byte, t reflect.Type, path string, strict bool) *api.Error {
	d := json.NewDecoder(bytes.NewReader(b))
	if tok, err := d.Token(); err != nil || tok != json.Delim('{') {
		return errType(path, t, b, nil)
	}
	known := Fields(t)
	for d.More() {
		key, err := d.Token()
		name, ok := key.(string)
		var value json.RawMessage
		if err != nil || !ok || d.Decode(&value) != nil {
			return nil // b is malformed
		}
		at := name
		if path != "" {
			at = path + "." + name
		}
		i := indexFold(known, name)
		if i < 0 && !strict {
			continue
		} else if i < 0 {
			return errBad("unknown_field", "unknown field %s", Excerpt([]byte(at))).WithHint("valid fields: %s", names(known))
		}
		if e := findMismatch(value, known[i].Type, at, strict); e != nil {
			return e
		}
	}
	return nil
}

// Field is one field of a JSON object.
type Field struct {
	Key      string // JSON name
	Optional bool
	reflect.StructField
}

// Fields returns the JSON fields of a struct type, with embedded structs flattened.
func Fields(t reflect.Type) (out []Field) {
	for i := range t.NumField() {
		f := t.Field(i)
		if f.Anonymous {
			out = append(out, Fields(f.Type)...)
			continue
		}
		name, opts, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name != "" && name != "-" {
			out = append(out, Field{name, strings.Contains(opts, "omit"), f})
		}
	}
	return out
}

// indexFold finds a field by name, ignoring case as encoding/json does.
func indexFold(fields []Field, name string) int {
	for i, f := range fields {
		if strings.EqualFold(f.Key, name) {
			return i
		}
	}
	return -1
}

func names(fields []Field) string {
	var out []string
	for _, f := range fields {
		out = append(out, f.Key)
	}
	return strings.Join(out, ", ")
}

// errType reports a type mismatch using JSON type names.
func errType(path string, t reflect.Type, got []byte, err error) *api.Error {
	where, want := "field "+path, ""
	if path == "" {
		where = "it"
	}
	switch {
	case t == reflect.TypeFor[time.Time]():
		want = "a time like 2026-01-31T12:00:00Z"
	case t == reflect.TypeFor[api.Capability]():
		want = `"action:target" or an object`
	case t.Kind() == reflect.Struct, t.Kind() == reflect.Map:
		want = "an object"
	case t.Kind() == reflect.Slice:
		want = "an array"
	case t.Kind() == reflect.String:
		want = "a string"
	case t.Kind() == reflect.Bool:
		want = "true or false"
	case t.Kind() >= reflect.Uint && t.Kind() <= reflect.Uintptr:
		want = "a non-negative whole number"
	case t.Kind() >= reflect.Int && t.Kind() <= reflect.Int64:
		want = "a whole number"
	case t.Kind() == reflect.Float64:
		want = "a number"
	default:
		want = fmt.Sprint(err)
	}
	return errBad("wrong_type", "%s is %s, want %s", where, Excerpt(got), want).WithHint("see GET /openapi.json for the field types")
}
