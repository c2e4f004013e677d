package ops

import (
	"bytes"
	"cmp"
	"context"
	"net"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/problem"
)

// MaxWait is the maximum duration of a long poll.
const MaxWait = time.Minute

// Request is the raw input of one operation call.
type Request struct {
	// MaxWait, if not zero, is a lower limit than the constant MaxWait for this request's long poll.
	MaxWait time.Duration

	Path  func(name string) string
	Query url.Values
	Body  func() ([]byte, error)
	// Last is a hook that admits a long-running call and returns a function to call when it finishes. If Last
	// is nil, such calls are not limited.
	Last func() (leave func(), err error)
}

// Parameter describes a query parameter.
type Parameter struct {
	Name  string
	Kind  string // JSON Schema type: string, integer or boolean
	Many  bool   // may be repeated
	Field string // the input's field
}

// plan describes how to decode an input type; see the package documentation.
type plan struct {
	fields   []planned
	body     []int        // index of the body; empty if it is the whole input
	shown    reflect.Type // nil if there is no body
	by       []int        // index of the body's By field, if any
	decode   func(b []byte, into any) error
	longPoll bool
	custom   bool
}

// planned is a path or query parameter.
type planned struct {
	reflect.StructField
	name string
	path bool
}

// pathFields maps each path parameter that may also appear in a body to the name of the body's field.
var pathFields = map[string]string{"name": "Name", "fleet": "FleetID"}

func planOf(t reflect.Type, path string) plan {
	p := plan{decode: DecodeStrict}
	_, param, _ := strings.Cut(path, "{")
	param, _, _ = strings.Cut(param, "}")
	if t.Kind() == reflect.String {
		p.fields = []planned{{name: param, path: true}}
		return p
	}
	for _, f := range reflect.VisibleFields(t) {
		if name := cmp.Or(f.Tag.Get("path"), f.Tag.Get("query")); name != "" {
			p.fields = append(p.fields, planned{f, name, f.Tag.Get("path") != ""})
		} else if f.Name == "Body" {
			p.body, p.shown = f.Index, f.Type
		}
	}
	if p.fields == nil && p.shown == nil && t != reflect.TypeFor[None]() {
		p.shown = t
		if f, ok := t.FieldByName(pathFields[param]); ok {
			p.fields = []planned{{f, param, true}}
		}
	}
	if p.shown != nil {
		if f, ok := p.shown.FieldByName("By"); ok {
			p.by = slices.Concat(p.body, f.Index)
		}
	}
	return p
}

// at returns the field of v with the given index, or v itself if the index is empty.
func at(v reflect.Value, index []int) reflect.Value {
	if len(index) == 0 {
		return v
	}
	return v.FieldByIndex(index)
}

// Waiter is a request body that makes some calls of its operation long-running.
type Waiter interface{ Waits() bool }

// waits reports whether a call with input v may be long-running.
func (p *plan) waits(v reflect.Value) bool {
	if w, ok := at(v, p.body).Addr().Interface().(Waiter); ok && w.Waits() {
		return true
	}
	return p.longPoll || slices.ContainsFunc(p.fields, func(f planned) bool { return f.name == "wait" && !at(v, f.Index).IsZero() })
}

func (p *plan) parameters() (list []Parameter) {
	for _, f := range p.fields {
		if f.path {
			continue
		}
		x := Parameter{Name: f.name, Kind: "string", Field: f.Name}
		switch f.Type.Kind() {
		case reflect.Bool:
			x.Kind = "boolean"
		case reflect.Int, reflect.Uint64, reflect.Uint32:
			x.Kind = "integer"
		case reflect.Pointer:
			if f.Type.Elem().Kind() != reflect.String {
				x.Kind = "integer"
			}
		case reflect.Slice:
			x.Many = true
		default:
		}
		list = append(list, x)
	}
	return list
}

// Read decodes the input of an operation that a server implements itself.
func Read[In any](ctx context.Context, r *Request) (in In, err error) {
	p := planOf(reflect.TypeFor[In](), "")
	err = p.read(ctx, r, reflect.ValueOf(&in).Elem())
	return in, err
}

func (p *plan) read(ctx context.Context, r *Request, v reflect.Value) error {
	for _, f := range p.fields {
		var err error
		switch into := at(v, f.Index); {
		case f.path:
		case f.name == "shard" && into.Kind() == reflect.Int: // -1 selects all shards
			var shard *uint32
			if into.SetInt(-1); r.Query.Has(f.name) {
				err = parameter(f.name, r.Query[f.name], reflect.ValueOf(&shard).Elem())
			}
			if shard != nil {
				into.SetInt(int64(*shard))
			}
		case r.Query.Has(f.name):
			err = parameter(f.name, r.Query[f.name], into)
		}
		if err != nil {
			return err
		}
	}
	if p.shown != nil {
		b, err := r.Body()
		if err == nil {
			err = p.decode(b, at(v, p.body).Addr().Interface())
		}
		if err != nil {
			return err
		}
	}
	if p.by != nil {
		by := at(v, p.by)
		by.SetString(Actor(ctx, by.String()))
	}
	for _, f := range p.fields {
		if f.path {
			into, s := at(v, f.Index), r.Path(f.name)
			if f.name == "fleet" && into.String() != "" && into.String() != s {
				return problem.BadParameter.Errorf("fleet_id %q does not match the fleet in the path, %q", into.String(), s)
			}
			into.SetString(s)
		}
	}
	return nil
}

// DecodeStrict decodes the JSON b into v and rejects unknown fields. An empty b leaves v unchanged.
func DecodeStrict(b []byte, v any) error {
	if len(bytes.TrimSpace(b)) == 0 {
		return nil
	}
	if e := fastjson.Strict(b, v); e != nil {
		return e
	}
	return nil
}

// Lenient is a [Decoder] that ignores unknown fields, as the Works With Agents formats require.
func Lenient[B any](b []byte, into *B) error {
	if e := fastjson.Lenient(b, into); e != nil {
		return e
	}
	return nil
}

func parameter(name string, values []string, into reflect.Value) error {
	s := values[0]
	bad := func(what string) *api.Error {
		return problem.BadParameter.Errorf("%s=%s is %s", name, text.Excerpt([]byte(s)), what)
	}
	switch p := into.Addr().Interface().(type) {
	case *string:
		*p = s
	case **string:
		*p = &s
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
			return 0, problem.BadParameter.Errorf("%s=%s is not a duration", name, text.Excerpt([]byte(s))).WithHint("for example %s=30s", name)
		}
		d = time.Duration(max(min(f, MaxWait.Seconds()), -1) * float64(time.Second))
	}
	if d < 0 {
		return 0, problem.BadParameter.Errorf("%s=%s is negative", name, text.Excerpt([]byte(s)))
	}
	return min(d, MaxWait), nil
}

// HostOf returns the host of a request's remote address, or the whole address if it has no port.
func HostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
