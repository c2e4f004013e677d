package ops

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Rule states how an operation is confined to the caller's fleet and agents. A field is named by
// its path in the input, such as "Body.AgentID"; the empty path is the input itself.
type Rule struct {
	stated bool
	fleets bool // open to callers restricted to one fleet
	checks []func(in reflect.Type) check
}

// check is an access check, which may reject or narrow the operation's input, passed by pointer. It runs only
// for callers that are authenticated or restricted to a fleet.
type check func(ctx context.Context, t *Table, in any) error

// ErrNoEffect is returned by a check to report success without running the operation.
var ErrNoEffect = errors.New("ops: the request has no effect")

var (
	// ClusterWide rejects callers restricted to one fleet.
	ClusterWide = Rule{stated: true}
	// ByHandler is the rule for an operation whose handler itself restricts access to the caller's fleet.
	ByHandler = Rule{stated: true, fleets: true}
)

// InFleet returns a rule that sets the field to the caller's fleet if it is empty, and rejects any other fleet.
func InFleet(field string) Rule {
	return ByHandler.onField(field, func(ctx context.Context, _ *Table, fleet *string) error { return ScopeFleet(ctx, fleet) })
}

// IntoFleet is like [InFleet] for a field whose empty value is the default fleet, not all fleets.
func IntoFleet(field string) Rule {
	return ByHandler.onField(field, func(ctx context.Context, _ *Table, fleet *string) error { return ScopeObject(ctx, fleet) })
}

// Of returns a rule that checks the ID in the field with the given function. See [TaskVisible],
// [AgentVisible] and [Visible].
func Of(field string, visible func(ctx context.Context, t *Table, id string) error) Rule {
	return ByHandler.onField(field, func(ctx context.Context, t *Table, id *string) error { return visible(ctx, t, *id) })
}

// OfTask requires that the task in the field belongs to the caller's fleet.
func OfTask(field string) Rule { return Of(field, TaskVisible) }

// Checked returns a rule that calls f on the input to confine an operation to the caller's fleet.
func Checked[In any](f func(context.Context, *Table, *In) error) Rule {
	return Rule{stated: true, fleets: true, checks: []func(reflect.Type) check{func(in reflect.Type) check {
		if in != reflect.TypeFor[In]() {
			panic(fmt.Sprintf("ops: a check of %v does not fit the input %v", reflect.TypeFor[In](), in))
		}
		return func(ctx context.Context, t *Table, in any) error { return f(ctx, t, in.(*In)) }
	}}}
}

// And returns a rule with the checks of both rules. The result is cluster-wide if either rule is.
func (r Rule) And(other Rule) Rule {
	return Rule{r.stated && other.stated, r.fleets && other.fleets, slices.Concat(r.checks, other.checks)}
}

// As returns a copy of the rule that also requires that the caller may act as the agent in the field.
func (r Rule) As(field string) Rule {
	return r.onField(field, func(ctx context.Context, t *Table, agent *string) error { return CheckActAs(ctx, t, *agent) })
}

func (r Rule) onField(path string, f func(context.Context, *Table, *string) error) Rule {
	r.checks = append(slices.Clone(r.checks), func(typ reflect.Type) check {
		var index []int
		for _, name := range strings.FieldsFunc(path, func(r rune) bool { return r == '.' }) {
			field, ok := typ.FieldByName(name)
			if !ok {
				panic(fmt.Sprintf("ops: %v has no field %s", typ, name))
			}
			index, typ = append(index, field.Index...), field.Type
		}
		if typ != reflect.TypeFor[string]() {
			panic(fmt.Sprintf("ops: field %q is a %v, not a string", path, typ))
		}
		return func(ctx context.Context, t *Table, in any) error {
			if len(index) > 0 {
				in = reflect.ValueOf(in).Elem().FieldByIndex(index).Addr().Interface()
			}
			return f(ctx, t, in.(*string))
		}
	})
	return r
}

// ScopeFleet sets *fleet to the caller's fleet if it is empty, and rejects any other fleet. For a caller
// without a fleet, it only rejects a hidden fleet; an empty *fleet then stays empty.
func ScopeFleet(ctx context.Context, fleet *string) error {
	c := api.CallerOf(ctx)
	mine := c.Fleet
	if mine == "" && *fleet != "" && !c.Sees(*fleet) {
		return problem.FleetClosed(*fleet)
	}
	if mine == "" || *fleet == mine {
		return nil
	}
	if *fleet != "" {
		return problem.FleetNotYours(mine, "fleet "+*fleet)
	}
	*fleet = mine
	return nil
}

// ScopeObject is like [ScopeFleet] for a field whose empty value is the default fleet, not all fleets.
func ScopeObject(ctx context.Context, fleet *string) error {
	if err := ScopeFleet(ctx, fleet); err != nil {
		return err
	}
	if *fleet == "" && !api.CallerOf(ctx).Sees(api.DefaultFleet) {
		return problem.FleetClosed(api.DefaultFleet)
	}
	return nil
}

// ScopeTasksToFleet applies [ScopeObject] to each task.
func ScopeTasksToFleet(ctx context.Context, specs []api.TaskSpec) error {
	for i := range specs {
		if err := ScopeObject(ctx, &specs[i].FleetID); err != nil {
			return err
		}
	}
	return nil
}

// CheckPerson returns an error if an authenticated caller names a person other than itself.
func CheckPerson(ctx context.Context, person string) error {
	if c := api.CallerOf(ctx); person != "" && c.Proven() && c.Name != person {
		return problem.AgentNotYours(c.Name, person, []string{c.Name})
	}
	return nil
}

// Visible returns an error unless the caller may access the fleet that fleetOf returns. For an
// object of another fleet, the error is missing(id), as if the object did not exist.
func Visible[S any](ctx context.Context, t *Table, id string, missing func(id string) *api.Error, fleetOf func(S) (string, error)) error {
	c := api.CallerOf(ctx)
	if !c.Confined() {
		return nil
	}
	s, err := Service[S](t)
	if err != nil {
		return err
	}
	fleet, err := fleetOf(s)
	if err == nil && !c.Sees(fleet) {
		return missing(id)
	}
	return err
}

// OwnsInbox returns an error unless the caller may read the named inbox. The caller must be authenticated
// under that name, or the name must be an agent of the caller's fleet that the caller may act as.
func OwnsInbox(ctx context.Context, t *Table, who string) error {
	if c := api.CallerOf(ctx); c.Proven() && c.Name == who {
		return nil
	}
	if err := AgentVisible(ctx, t, who); err != nil {
		return err
	}
	return CheckActAs(ctx, t, who)
}
