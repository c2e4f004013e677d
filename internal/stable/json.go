package stable

import (
	"bytes"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"reflect"
	"unicode/utf8"
)

var (
	replacement        = []byte("\uFFFD")
	escapedReplacement = []byte(`\ufffd`)
)

// JSON is like [json.Marshal], but writes each invalid byte of a string as the escape \ufffd. For map keys and the
// output of a MarshalJSON method, see [EarlierJSON].
func JSON(v any) ([]byte, error) {
	plain, err := json.Marshal(v)
	if err != nil || !bytes.Contains(plain, replacement) {
		return plain, err
	}
	escaped, err := jsonv2.Marshal(v, json.DefaultOptionsV1(), jsonv2.WithMarshalers(jsonv2.MarshalToFunc(writeInvalid)))
	if err != nil || !bytes.Equal(unescape(escaped), unescape(plain)) { // writeInvalid does not know the tag option ",string"
		return plain, nil
	}
	return escaped, nil
}

// EarlierJSON returns what Go 1.26 wrote instead of encoded, if each U+FFFD in it replaces an invalid byte. It reports
// whether that differs. A lookup of stored digests must try both, because [JSON] cannot see into every type.
func EarlierJSON(encoded []byte) ([]byte, bool) {
	if !bytes.Contains(encoded, replacement) {
		return encoded, false
	}
	return bytes.ReplaceAll(encoded, replacement, escapedReplacement), true
}

func unescape(b []byte) []byte { return bytes.ReplaceAll(b, escapedReplacement, replacement) }

// textOf returns the string that encodes the value at pointer, or "" if it has another encoding.
func textOf(pointer any) string {
	switch v := pointer.(type) {
	case json.Marshaler:
		return ""
	case encoding.TextMarshaler:
		text, _ := v.MarshalText() // the default encoder has accepted it
		return string(text)
	}
	if v := reflect.Indirect(reflect.ValueOf(pointer)); v.Kind() == reflect.String {
		return v.String()
	}
	return ""
}

// writeInvalid encodes text that is not valid UTF-8, and leaves all other values to the default encoder.
func writeInvalid(e *jsontext.Encoder, pointer any) error {
	s := textOf(pointer)
	if utf8.ValidString(s) {
		return errors.ErrUnsupported
	}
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
