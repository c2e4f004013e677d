package apply

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// fleetField names the fleet that an object belongs to.
const fleetField = "fleet_id"

// object is a declared or stored object.
type object struct {
	kind     *ops.Managed
	value    any    // a pointer to the kind's type
	settings fields // without the secret, read-only fields and empty values
	secret   string
	source   string // of a declared object
	stated   fields // likewise
	warning  string // from its Put
}

func newObject(kind *ops.Managed, value any) (*object, error) {
	b, err := json.Marshal(value)
	if err != nil {
		return nil, problem.Internal(err)
	}
	all, _ := fieldsOf(b)
	settings := all.without(kind.ReadOnly...).without(kind.Secret).only(func(f field) bool {
		return string(f.value) != "null" && string(f.value) != `""`
	})
	return &object{kind: kind, value: value, settings: settings, secret: all.text(kind.Secret)}, nil
}

// key identifies an object within its kind.
func (x *object) key() string {
	var parts []string
	for _, name := range x.kind.Key {
		parts = append(parts, x.settings.text(name))
	}
	return strings.Join(parts, "\x00")
}

func (x *object) name() string {
	return strings.TrimPrefix(strings.ReplaceAll(x.key(), "\x00", "/"), "/")
}
func (x *object) fleet() string { return x.settings.text(fleetField) }

// label names an object in a message.
func label(kind, name string) string {
	return strings.TrimSpace(kind + " " + text.Shown(spec.Truncate(name, maxLabelBytes)))
}

// maxLabelBytes limits the length of a name in a message.
const maxLabelBytes = 256

// list returns the stored objects of a kind that the caller may see.
func list(ctx context.Context, t *ops.Table, kind *ops.Managed, withSecrets bool) (all []*object, err error) {
	values, err := kind.List(ctx, t)
	if err != nil {
		if problem.From(err).Status == http.StatusForbidden {
			return nil, nil
		}
		return nil, err
	}
	caller := api.CallerOf(ctx)
	for _, value := range values {
		x, err := newObject(kind, value)
		if err != nil {
			return nil, err
		}
		if x.fleet() != "" && !caller.Sees(x.fleet()) {
			continue
		}
		if x.secret = ""; withSecrets {
			x.secret, _ = kind.StoredSecret(ctx, t, value) // a secret that cannot be decrypted differs from every new one
		}
		all = append(all, x)
	}
	return all, nil
}

// decode returns the declared object with the given fields. Its fleet defaults to the given one.
func decode(kind *ops.Managed, all fields, values map[string]string, fleet string) (*object, error) {
	if kind.Secret != "" && all.get(kind.Secret) != nil {
		return nil, problem.InvalidObject.Errorf("a file must not contain a secret").WithHint("refer to it with %s_env: VARIABLE or %[1]s_file: PATH", kind.Secret)
	}
	known := slices.DeleteFunc(text.Fields(kind.Type), func(f text.Field) bool { return slices.Contains(kind.ReadOnly, f.Key) })
	all = all.without(kind.ReadOnly...)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		value, at := values[name], slices.IndexFunc(known, func(f text.Field) bool { return f.Key == name })
		if name == kind.Secret {
			value = strings.TrimSpace(value)
		}
		raw := quote(value)
		switch {
		case at < 0: // checkFields reports it
		case value == "":
			return nil, problem.InvalidObject.Errorf("the variable or file for %s is empty", name).WithHint("give it a value")
		case known[at].Type == reflect.TypeFor[json.RawMessage]():
			if raw = []byte(value); text.JSON(raw) != nil {
				return nil, problem.InvalidObject.Errorf("the variable or file for %s is not valid JSON", name).WithHint("correct it, or write the value inline as YAML")
			}
		case known[at].Type.Kind() != reflect.String:
			return nil, problem.InvalidObject.Errorf("%s cannot come from a variable or file", name).WithHint("write the value inline")
		}
		all = append(all, field{name, raw})
	}
	if err := checkFields(all, known, ""); err != nil {
		return nil, err
	}
	if fleet != "" && kind.Has(fleetField) && all.get(fleetField) == nil {
		all = append(all, field{fleetField, quote(fleet)})
	}
	for _, d := range kind.Defaults {
		if all.get(d[0]) == nil && d[1] == "" {
			return nil, problem.InvalidObject.Errorf("%s is missing", d[0]).WithHint("add it; 0 keeps the data forever")
		} else if all.get(d[0]) == nil {
			all = append(all, field{d[0], all.get(d[1])})
		}
	}
	value := reflect.New(kind.Type).Interface()
	if e := fastjson.Strict(all.json(), value); e != nil {
		if strings.HasSuffix(e.Detail, "want a string") {
			e.Hint = "put the value in quotes"
		}
		return nil, e
	}
	if err := kind.Prepare(&value); err != nil {
		return nil, err
	}
	x, err := newObject(kind, value)
	if err != nil {
		return nil, err
	}
	x.stated = all
	if n := len(kind.Key); n > 0 && x.settings.text(kind.Key[n-1]) == "" {
		return nil, problem.InvalidObject.Errorf("%s is missing", kind.Key[n-1]).WithHint("add the field %s, which identifies the %s", kind.Key[n-1], kind.Name)
	}
	return x, err
}

// write is a call of a kind's Put or Remove operation.
type write struct {
	kind      *ops.Managed
	operation string
	fields    fields
}

func (x *object) put() write {
	all := slices.Clone(x.settings)
	if x.secret != "" {
		all = append(all, field{x.kind.Secret, quote(x.secret)})
	}
	for name, value := range x.kind.Fixed {
		b, _ := json.Marshal(value) // a constant of the declaration
		all = append(all, field{name, b})
	}
	return write{x.kind, x.kind.Put, all}
}

func (x *object) remove() write {
	return write{x.kind, x.kind.Remove, x.settings.only(func(f field) bool { return slices.Contains(x.kind.Key, f.name) })}
}

// run calls the operation as an HTTP request would, with the same decoding and access checks.
func (w write) run(ctx context.Context, t *ops.Table) (any, error) {
	o := t.Named(w.operation)
	r := &ops.Request{Query: url.Values{}}
	r.Path = func(name string) string {
		if name == "fleet" {
			return w.fields.text(fleetField)
		}
		return w.fields.text(w.kind.Key[len(w.kind.Key)-1])
	}
	r.Body = func() ([]byte, error) {
		known := text.Fields(o.In)
		return w.fields.only(func(f field) bool {
			return slices.ContainsFunc(known, func(k text.Field) bool { return k.Key == f.name })
		}).json(), nil
	}
	for _, p := range o.Query {
		if value := w.fields.text(p.Name); value != "" {
			r.Query.Set(p.Name, value)
		}
	}
	return o.Run(ctx, r)
}

// difference returns the fields in which two versions of an object differ. Either version may be nil.
func difference(kind *ops.Managed, before, after *object) (changes []api.FieldChange) {
	var old, next object
	if before != nil {
		old = *before
	}
	if after != nil {
		next = *after
	}
	for _, f := range text.Fields(kind.Type) {
		a, b := old.settings.get(f.Key), next.settings.get(f.Key)
		if f.Key == kind.Secret && next.secret != "" && next.secret != old.secret {
			changes = append(changes, api.FieldChange{Field: f.Key, Secret: true})
		} else if !slices.Contains(kind.Key, f.Key) && !text.Same(a, b) {
			changes = append(changes, api.FieldChange{Field: f.Key, Old: a, New: b})
		}
	}
	return changes
}
