package ops

import (
	"context"
	"fmt"
	"reflect"
)

// Table connects operations to a node's services.
type Table struct {
	// All lists the operations that have a route, in documentation order.
	All []Operation

	find      func(reflect.Type) (any, error)
	groups    []*Group
	named     map[string]*Operation
	overrides map[string]func(ctx context.Context, in any) (any, error)
}

// NewTable returns a table of the operations in groups. The find callback returns the service of a given
// type, or an error if the node cannot serve requests yet.
func NewTable(find func(reflect.Type) (any, error), groups ...*Group) *Table {
	t := &Table{find: find, groups: groups, named: map[string]*Operation{}, overrides: map[string]func(context.Context, any) (any, error){}}
	for _, g := range groups {
		for _, bind := range g.bind {
			o := bind(t)
			if t.named[o.Name] != nil {
				panic("ops: " + o.Name + " is declared twice")
			}
			t.All, t.named[o.Name] = append(t.All, o), &o
		}
	}
	return t
}

// Named returns the operation with the given name, which must have an HTTP route. It panics if there is none.
func (t *Table) Named(name string) *Operation {
	o := t.named[name]
	if o == nil {
		panic("ops: there is no operation " + name)
	}
	return o
}

// Service returns the node's service of type S. For a handler that calls other operations, the service is the
// table itself.
func Service[S any](t *Table) (S, error) {
	found, err := t.service(reflect.TypeFor[S]())
	s, _ := found.(S)
	return s, err
}

// service is [Service] without a type parameter.
func (t *Table) service(typ reflect.Type) (any, error) {
	if reflect.TypeOf(t).AssignableTo(typ) {
		return t, nil
	}
	found, err := t.find(typ)
	if err == nil && (found == nil || !reflect.TypeOf(found).AssignableTo(typ)) {
		err = fmt.Errorf("ops: the node has no service %v", typ)
	}
	return found, err
}

// Override replaces the operation's handler in t, for tests of servers. Access is still checked.
func (o *Op[In, Out]) Override(t *Table, run func(context.Context, In) (Out, error)) {
	t.overrides[o.Name] = func(ctx context.Context, in any) (any, error) { return run(ctx, *in.(*In)) }
}
