package wwa

import (
	"context"
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Prefix is the path prefix of the WWA API.
const Prefix = "/wwa"

// Table returns all WWA operations. They are implemented by calling the native operations in table.
func Table(table *ops.Table) []ops.Operation {
	f := &adapter{table}
	return slices.Concat(f.identities(), f.registry(), f.agents(), f.trust(), f.certification(), f.pitfalls(), f.handoffs(), f.coordination(), f.messages(), f.compliance(), f.layers(), f.blueprints(), f.actions())
}

// adapter adapts the native operations to the WWA request and response formats.
type adapter struct{ table *ops.Table }

// object is a JSON object.
type object = map[string]any

// path builds the operation for a WWA route. The operation's name is derived from the method and
// path. It admits the tokens of a fleet, because the native operations that it calls confine them.
// The body may be JSON or YAML. A handler whose input is []byte receives it as JSON.
func path[In any](method, path string, scope ops.Scope, run handler[In]) ops.Operation {
	name := "wwa_" + strings.ToLower(method) + strings.NewReplacer("/", "_", "-", "_", "{", "", "}", "").Replace(path)
	return ops.Operation{Name: name, Method: method, Path: Prefix + "/v1" + path, Scope: scope, Tag: "Works With Agents", Loose: true, Bound: true, In: bodyOf(method), Out: reflect.TypeFor[json.RawMessage](),
		Doc: "See the Works With Agents specification.", Run: func(ctx context.Context, r *ops.Request) (any, error) {
			var in In
			b, err := r.Body()
			if err == nil {
				b, err = ops.AsJSON(b)
			}
			if err != nil {
				return nil, err
			}
			if raw, ok := any(&in).(*[]byte); ok {
				*raw = b
			} else if err := ops.DecodeLenient(b, &in); err != nil {
				return nil, err
			}
			return run(ctx, r, in)
		}}
}

// handler handles a WWA request whose body has been decoded into In.
type handler[In any] = func(context.Context, *ops.Request, In) (any, error)

// withBody passes the request body to a native operation.
func withBody[In, Out any](f *adapter, o *ops.Op[In, Out]) handler[In] {
	return func(ctx context.Context, _ *ops.Request, in In) (any, error) { return o.Call(ctx, f.table, in) }
}

// withParameter passes a path parameter to a native operation.
func withParameter[Out any](f *adapter, o *ops.Op[string, Out], name string) handler[none] {
	return func(ctx context.Context, r *ops.Request, _ none) (any, error) {
		return o.Call(ctx, f.table, r.Path(name))
	}
}

// withoutInput calls a native operation with the zero value of its input.
func withoutInput[In, Out any](f *adapter, o *ops.Op[In, Out]) handler[none] {
	return func(ctx context.Context, _ *ops.Request, _ none) (any, error) { return o.Call(ctx, f.table, *new(In)) }
}

// ending marks o as an operation that releases something; see [ops.Ending].
func ending(o ops.Operation) ops.Operation {
	ops.Ending(&o)
	return o
}

// bodyOf returns the request body type for the OpenAPI document. It is opaque because the WWA
// specification defines the schema.
func bodyOf(method string) reflect.Type {
	if method == "GET" || method == "DELETE" {
		return nil
	}
	return reflect.TypeFor[json.RawMessage]()
}

// none is an empty request body.
type none struct{}

func created(v any) ops.StatusResponse {
	return ops.StatusResponse{Status: http.StatusCreated, Body: v}
}

// Callers is middleware that translates WWA headers: X-Agent-ID becomes the unverified caller name,
// and X-API-Key the bearer token.
func Callers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, Prefix+"/") {
			if key := r.Header.Get("X-API-Key"); key != "" && r.Header.Get("Authorization") == "" {
				r.Header.Set("Authorization", "Bearer "+key)
			}
			if name := r.Header.Get("X-Agent-ID"); name != "" && r.Header.Get("X-Quorate-Actor") == "" {
				r.Header.Set("X-Quorate-Actor", name)
			}
		}
		next.ServeHTTP(w, r)
	})
}

// operator adds the admin role to a caller that is already authorized for the scope Operate. If
// authentication is off, every caller is authorized.
func operator(ctx context.Context) context.Context {
	c := api.CallerOf(ctx)
	c.Roles = append(slices.Clone(c.Roles), api.RoleAdmin)
	return api.WithCaller(ctx, c)
}
