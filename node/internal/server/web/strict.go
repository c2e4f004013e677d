package web

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"reflect"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/problem"
)

// bodyGrow is the most memory that is preallocated based on Content-Length.
const bodyGrow = 1 << 20

// body reads the whole request body and strips any byte-order mark.
func body(r *http.Request) ([]byte, error) {
	var buf bytes.Buffer
	if r.ContentLength > 0 {
		buf.Grow(int(min(r.ContentLength, bodyGrow)) + bytes.MinRead) // the extra space lets ReadFrom reach EOF without growing
	}
	_, err := buf.ReadFrom(r.Body)
	return bytes.TrimPrefix(buf.Bytes(), []byte(text.Mark)), bodyError(err)
}

func bodyError(err error) error {
	if err == nil {
		return nil
	}
	var tooLarge *http.MaxBytesError
	var e *api.Error
	switch {
	case errors.As(err, &e): // the in-flight byte limit was exceeded
		return e
	case errors.As(err, &tooLarge):
		return problem.BodyTooLarge("the body", tooLarge.Limit)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return problem.BodyTimeout.Errorf("the body did not arrive in time")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return problem.MalformedJSON.Errorf("the body is truncated")
	}
	return problem.UnreadableBody.Errorf("%v", err)
}

// strict decodes a body that holds one object. An empty body yields the zero value.
func strict[T any](r *http.Request) (v T, err error) {
	b, err := body(r)
	if err != nil || len(bytes.TrimSpace(b)) == 0 {
		return v, err
	}
	return v, decode(b, &v)
}

// decode calls fastjson.Strict and returns its result as an error.
func decode(b []byte, v any) error {
	if e := fastjson.Strict(b, v); e != nil {
		return e
	}
	return nil
}

// field describes a JSON field for the OpenAPI document.
type field struct {
	name string
	typ  reflect.Type
	reflect.StructField
	optional bool
}

// fieldsOf returns the JSON fields of a struct type, with embedded structs flattened.
func fieldsOf(t reflect.Type) (out []field) {
	for _, f := range text.Fields(t) {
		out = append(out, field{f.Key, f.Type, f.StructField, f.Optional})
	}
	return out
}

// excerpt returns the start of b, escaped for display.
func excerpt(b []byte) string { return text.Excerpt(b) }
