package ops

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/text"
)

// Values for [Kind.Order]. A kind must come after the kinds that its objects refer to.
const (
	OrderFirst  = 10 // refers to nothing, and a fleet may refer to it
	OrderFleet  = 20
	OrderMiddle = 40 // may refer to a fleet
	OrderLast   = 60 // may refer to any of the above
)

// Kind describes a kind of configuration to quorate apply and quorate export. The JSON form of T is the
// object in a file, and fields are named by their JSON keys. The field fleet_id, if T has it, is the fleet
// that the object belongs to.
type Kind[T any] struct {
	Name  string   // snake_case; never changes
	Order int      // objects are written in ascending order, and pruned in descending order
	Key   []string // the fields that identify an object; empty if the kind has only one object

	// List returns the stored objects; see [Listed]. It need not omit those of other fleets.
	List func(context.Context, *Table) ([]T, error)
	// Put names the operation that creates or replaces an object. It receives the fields that its body
	// has, plus Fixed. The path parameter {fleet} is fleet_id, and any other is the last field of Key.
	Put   string
	Fixed map[string]any
	// Remove names the operation that deletes an object, and receives its key. If it is empty, the kind
	// is never pruned.
	Remove string
	// ReadOnly lists the fields that report status. They are neither exported nor applied, and nor are by
	// and warning. A warning in the response of Put is shown to the user.
	ReadOnly []string

	// Secret is the field that holds the object's secret, if any. Put must keep the stored secret if the
	// field is empty. StoredSecret returns that secret, to detect a change.
	Secret       string
	StoredSecret func(context.Context, *Table, T) (string, error)

	// Prepare, if set, completes an object from a file. It must derive the key if files may omit it.
	Prepare func(*T) error
	// Defaults has the fields whose zero value is unsafe, each with the field whose value it takes. Without one, it is required.
	Defaults [][2]string
	// Explicit lists the fields that a file must state while the stored object has them, because their absence widens access.
	Explicit []string
	// Keep, if set, returns the reason why an object must not be pruned, or "" if it may be.
	Keep func(T) string
}

// Managed is a [Kind] whose objects are pointers to Type. All of its functions are set.
type Managed struct {
	Kind[any]
	Type reflect.Type
}

// Manage adds a kind to g. It panics if the declaration does not fit T.
func Manage[T any](g *Group, k Kind[T]) *Managed {
	m := &Managed{Type: reflect.TypeFor[T](), Kind: Kind[any]{Name: k.Name, Order: k.Order, Key: k.Key, Put: k.Put, Fixed: k.Fixed, Remove: k.Remove,
		ReadOnly: append(slices.Clone(k.ReadOnly), "by", "warning"), Secret: k.Secret, Defaults: k.Defaults, Explicit: k.Explicit}}
	if k.Name == "" || k.List == nil || k.Put == "" || (k.Secret == "") != (k.StoredSecret == nil) {
		panic("ops: kind " + k.Name + " needs Name, List and Put, and both or neither of Secret and StoredSecret")
	}
	m.checkFields(k.ReadOnly)
	m.List = func(ctx context.Context, t *Table) (objects []any, err error) {
		list, err := k.List(ctx, t)
		for i := range list {
			objects = append(objects, &list[i])
		}
		return objects, err
	}
	m.StoredSecret = func(context.Context, *Table, any) (string, error) { return "", nil }
	m.Prepare, m.Keep = func(*any) error { return nil }, func(any) string { return "" }
	if k.StoredSecret != nil {
		m.StoredSecret = func(ctx context.Context, t *Table, x any) (string, error) { return k.StoredSecret(ctx, t, *x.(*T)) }
	}
	if k.Prepare != nil {
		m.Prepare = func(x *any) error { return k.Prepare((*x).(*T)) }
	}
	if k.Keep != nil {
		m.Keep = func(x any) string { return k.Keep(*x.(*T)) }
	}
	g.kinds = append(g.kinds, m)
	return m
}

func (m *Managed) checkFields(readOnly []string) {
	for _, name := range slices.Concat(m.Key, readOnly, strings.Fields(m.Secret)) {
		if !m.Has(name) {
			panic("ops: kind " + m.Name + " has no field " + name)
		}
	}
	for _, f := range text.Fields(m.Type) { // an exported value must never make the CLI read a file or variable
		if f.Key == "kind" || strings.HasSuffix(f.Key, "_env") || strings.HasSuffix(f.Key, "_file") {
			panic("ops: kind " + m.Name + " has a field with the reserved name " + f.Key)
		}
	}
}

// Has reports whether the kind's objects have a field.
func (m *Managed) Has(field string) bool {
	return slices.ContainsFunc(text.Fields(m.Type), func(f text.Field) bool { return f.Key == field })
}

// Listed returns a [Kind.List] that calls the named operation without parameters and passes its response to items.
func Listed[Out, T any](operation string, items func(Out) []T) func(context.Context, *Table) ([]T, error) {
	return func(ctx context.Context, t *Table) ([]T, error) {
		out, err := t.Named(operation).Run(ctx, &Request{})
		if err != nil {
			return nil, err
		}
		return items(out.(Out)), nil
	}
}

// Stored returns a [Kind.List] for a kind without a list operation. The function list reads the service's
// local control replica, which is current when a kind is listed.
func Stored[S, T any](list func(S, context.Context) ([]T, error)) func(context.Context, *Table) ([]T, error) {
	return func(ctx context.Context, t *Table) ([]T, error) {
		s, err := Service[S](t)
		if err != nil {
			return nil, err
		}
		return list(s, ctx)
	}
}

// Kinds returns the declared kinds in the order in which their objects are written.
func (t *Table) Kinds() (kinds []*Managed) {
	for _, g := range t.groups {
		kinds = append(kinds, g.kinds...)
	}
	slices.SortFunc(kinds, func(a, b *Managed) int { return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.Name, b.Name)) })
	return kinds
}

// WithServices returns a table of the same operations that calls other services; see [NewTable].
func (t *Table) WithServices(find func(reflect.Type) (any, error)) *Table {
	return NewTable(find, t.groups...)
}
