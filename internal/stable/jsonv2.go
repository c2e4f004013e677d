//go:build goexperiment.jsonv2

package stable

import (
	"bytes"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"
)

func marshal(v any) ([]byte, error) {
	plain, err := json.Marshal(v)
	if err != nil || !bytes.Contains(plain, replacement) {
		return plain, err
	}
	if escaped := marshalEscaped(v); bytes.Equal(unescape(escaped), unescape(plain)) { // writeInvalid does not know the tag option ",string"
		return escaped, nil
	}
	return plain, nil
}

// marshalEscaped encodes v again, with escapes for its invalid bytes. It returns nil if that fails.
func marshalEscaped(v any) []byte {
	// The encoder panics if it must pass writeInvalid an unexported embedded struct. A MarshalText method can panic too,
	// on a map key for which json.Marshal does not call it.
	defer func() { _ = recover() }()
	// The encoder dereferences its argument, so &v lets writeInvalid see that v is a pointer.
	escaped, err := jsonv2.Marshal(&v, json.DefaultOptionsV1(), jsonv2.WithMarshalers(jsonv2.MarshalToFunc(writeInvalid)))
	if err != nil {
		return nil
	}
	return escaped
}

func unescape(b []byte) []byte { return bytes.ReplaceAll(b, escapedReplacement, replacement) }

// writeInvalid encodes text that is not valid UTF-8, and maps with such a key. It leaves all other values to the
// default encoder.
func writeInvalid(e *jsontext.Encoder, pointer any) error {
	value := reflect.ValueOf(pointer).Elem()
	_, marshalsJSON := pointer.(json.Marshaler)
	isNil := value.Kind() == reflect.Pointer && value.IsNil()
	if marshalsJSON || isNil || value.Kind() == reflect.Interface { // the encoder calls again with an interface's value
		return errors.ErrUnsupported
	}
	var text string
	// The default encoder skips a method with a pointer receiver if the value is not addressable, which is unknown here.
	// Only a method of the value's own type is therefore safe to call.
	switch v := value.Interface().(type) {
	case json.Marshaler:
	case encoding.TextMarshaler:
		text = marshalText(v)
	default:
		switch value.Kind() {
		case reflect.String:
			text = value.String()
		case reflect.Map:
			return writeMap(e, value)
		}
	}
	if utf8.ValidString(text) {
		return errors.ErrUnsupported
	}
	return writeString(e, text)
}

func marshalText(v encoding.TextMarshaler) string {
	text, _ := v.MarshalText() // marshal discards a result that differs from json.Marshal's
	return string(text)
}

// writeMap encodes a map that has an invalid key. The default encoder decodes the keys to sort them, which loses the escapes.
func writeMap(e *jsontext.Encoder, m reflect.Value) error {
	type member struct {
		name  string
		value reflect.Value
	}
	var members []member
	for key, value := range m.Seq2() {
		members = append(members, member{keyText(key), value})
	}
	if !slices.ContainsFunc(members, func(x member) bool { return !utf8.ValidString(x.name) }) {
		return errors.ErrUnsupported
	}
	slices.SortFunc(members, func(a, b member) int { return strings.Compare(a.name, b.name) })
	if err := e.WriteToken(jsontext.BeginObject); err != nil {
		return err
	}
	for _, x := range members {
		if err := writeString(e, x.name); err != nil {
			return err
		}
		if err := jsonv2.MarshalEncode(e, x.value.Interface()); err != nil {
			return err
		}
	}
	return e.WriteToken(jsontext.EndObject)
}

// keyText returns the text of a map key, or "" for a number or a nil pointer.
func keyText(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return key.String()
	}
	isNil := key.Kind() == reflect.Pointer && key.IsNil()
	if v, ok := reflect.TypeAssert[encoding.TextMarshaler](key); ok && !isNil {
		return marshalText(v)
	}
	return ""
}

// writeString writes a JSON string, with an escape for each invalid byte.
func writeString(e *jsontext.Encoder, s string) error {
	quoted, _ := json.Marshal(s) // a string always marshals
	out := make([]byte, 0, 2*len(quoted))
	for i, r := range s {
		if r != utf8.RuneError {
			continue
		}
		var before []byte
		before, quoted, _ = bytes.Cut(quoted, replacement)
		out = append(out, before...)
		if _, size := utf8.DecodeRuneInString(s[i:]); size == 1 {
			out = append(out, escapedReplacement...)
		} else {
			out = append(out, replacement...)
		}
	}
	return e.WriteValue(append(out, quoted...))
}
