package ops

import (
	"bytes"
	"fmt"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

// MaxWait is the maximum duration of a long poll.
const MaxWait = time.Minute

// Request is the raw input of one operation call.
type Request struct {
	Path  func(name string) string
	Query url.Values
	Body  func() ([]byte, error)
	// Last admits a long-running call and returns a function to call when it finishes. If Last is
	// nil, such calls are not limited.
	Last func() (leave func(), err error)
}

// longRunning is implemented by inputs of calls that may be long-running.
type longRunning interface{ lasts() bool }

// reader is implemented by bodies with custom decoding. shown returns the type to document in
// OpenAPI.
type reader interface {
	readBody(b []byte) error
	shown() reflect.Type
}

// plan describes how to decode an input type: its fields with a path or query tag, and its Body
// field.
type plan struct {
	fields []planned
	body   int // index of the Body field, or -1
	shown  reflect.Type
}

type planned struct {
	index []int
	name  string
	path  bool
	typ   reflect.Type
}

func planOf(t reflect.Type) plan {
	p := plan{body: -1}
	for _, f := range reflect.VisibleFields(t) {
		i := f.Index
		switch {
		case f.Anonymous: // its promoted fields are visited separately
		case f.Tag.Get("path") != "":
			p.fields = append(p.fields, planned{i, f.Tag.Get("path"), true, f.Type})
		case f.Tag.Get("query") != "":
			p.fields = append(p.fields, planned{i, f.Tag.Get("query"), false, f.Type})
		case f.Name == "Body":
			p.body, p.shown = i[0], f.Type
			if r, ok := reflect.New(f.Type).Interface().(reader); ok {
				p.shown = r.shown()
			}
		default:
			panic(fmt.Sprintf("ops: %s.%s is not a path parameter, a query parameter or the body", t, f.Name))
		}
	}
	return p
}

func (p *plan) parameters() (list []Parameter) {
	for _, f := range p.fields {
		if f.path {
			continue
		}
		x := Parameter{Name: f.name, Kind: "string"}
		switch f.typ.Kind() {
		case reflect.Bool:
			x.Kind = "boolean"
		case reflect.Int, reflect.Uint64, reflect.Uint32, reflect.Pointer:
			x.Kind = "integer"
		case reflect.Slice:
			x.Many = true
		default:
		}
		list = append(list, x)
	}
	return list
}

// Read decodes the input of an operation that a server implements itself.
func Read[In any](r *Request) (in In, err error) {
	p := planOf(reflect.TypeFor[In]())
	return in, p.read(r, reflect.ValueOf(&in).Elem())
}

func (p *plan) read(r *Request, v reflect.Value) error {
	for _, f := range p.fields {
		if f.path {
			v.FieldByIndex(f.index).SetString(r.Path(f.name))
		} else if r.Query.Has(f.name) {
			if err := parameter(f.name, r.Query[f.name], v.FieldByIndex(f.index)); err != nil {
				return err
			}
		}
	}
	if p.body < 0 {
		return nil
	}
	b, err := r.Body()
	if err != nil {
		return err
	}
	into := v.Field(p.body).Addr().Interface()
	if x, ok := into.(reader); ok {
		return x.readBody(b)
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return nil // an empty body is the zero value
	}
	if e := text.Decode(b, into); e != nil {
		return e
	}
	return nil
}

func parameter(name string, values []string, into reflect.Value) error {
	s := values[0]
	bad := func(what string) *api.Error {
		return problem.BadParameter("%s=%s is %s", name, text.Excerpt([]byte(s)), what)
	}
	switch p := into.Addr().Interface().(type) {
	case *string:
		*p = s
	case *[]string:
		for _, v := range values {
			*p = append(*p, strings.Split(v, ",")...)
		}
	case *bool:
		if s != "" && s != "true" && s != "false" {
			return bad("neither true nor false")
		}
		*p = s == "true"
	case *time.Duration:
		d, err := seconds(name, s)
		*p = d
		return err
	case *time.Time:
		t, err := time.Parse(time.RFC3339, s)
		if err != nil && s != "" {
			return bad("not an RFC 3339 time")
		}
		*p = t
	case *int:
		n, err := strconv.Atoi(s)
		if err != nil && s != "" {
			return bad("not a number")
		}
		*p = n
	case *uint64:
		n, err := strconv.ParseUint(s, 10, 63)
		if err != nil || n == 0 {
			return bad("not a positive integer in the supported range")
		}
		*p = n
	case **uint64:
		n, err := strconv.ParseUint(s, 10, 63)
		if err != nil {
			return bad("not a non-negative integer in the supported range")
		}
		*p = &n
	case **uint32:
		n, err := strconv.ParseUint(s, 10, 32)
		if err != nil {
			return bad("not a shard number")
		}
		shard := uint32(n)
		*p = &shard
	default:
		panic("ops: unsupported parameter type " + into.Type().String())
	}
	return nil
}

// seconds parses a duration parameter, such as "30s" or "30", and caps it at MaxWait.
func seconds(name, s string) (time.Duration, error) {
	if s == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		f, ferr := strconv.ParseFloat(s, 64)
		if ferr != nil || f != f { // NaN
			return 0, problem.BadParameter("%s=%s is not a duration", name, text.Excerpt([]byte(s))).WithHint("for example %s=30s", name)
		}
		d = time.Duration(max(min(f, MaxWait.Seconds()), -1) * float64(time.Second))
	}
	if d < 0 {
		return 0, problem.BadParameter("%s=%s is negative", name, text.Excerpt([]byte(s)))
	}
	return min(d, MaxWait), nil
}
