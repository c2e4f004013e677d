package node

import (
	"reflect"

	"github.com/quorate/quorate/node/internal/ops"
)

// The ops_*.go files expose operations to programs that embed a node. These methods do no authorization, and
// return an error until the node is a cluster member. The API servers do not use them: they call the
// operations that the services declare, so a new operation needs no method here.

// as attaches the caller's name to the context of an operation.
var as = ops.As

// service returns the service of type t, on which an API operation is called. If t is an interface, it
// returns the node itself, whose methods combine several services or work before the node is a member.
func (n *Node) service(t reflect.Type) (any, error) {
	if t.Kind() == reflect.Interface {
		return n, nil
	}
	c, err := n.member()
	if err != nil {
		return nil, err
	}
	for _, s := range c.services {
		if reflect.TypeOf(s) == t {
			return s, nil
		}
	}
	return nil, nil
}

// do is like the function on, but fn returns only an error.
func do(n *Node, fn func(*core) error) error {
	c, err := n.member()
	if err != nil {
		return err
	}
	return fn(c)
}

// on calls fn with the core, or returns an error if the node is not a member.
func on[R any](n *Node, fn func(*core) (R, error)) (R, error) {
	c, err := n.member()
	if err != nil {
		var zero R
		return zero, err
	}
	return fn(c)
}
