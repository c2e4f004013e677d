package control

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A credential or budget that names a fleet is managed either by that fleet's administrators or, by
// default, only by the cluster's. Since Format3, a separate table lists the former.

// MaxFleetManaged limits the credentials, the budgets and each class of outlet that one fleet's
// administrators can create, so that one fleet cannot use up the cluster's limits.
const MaxFleetManaged = 32

// FleetManaged puts or removes a credential, a budget or an outlet that a fleet's administrators
// manage. The same put without this wrapper returns the object to the cluster's administrators.
type FleetManaged struct {
	Fleet string
	// ByFleet is true if an administrator of Fleet made the request. The outcome is then [shard.Exists] if
	// the name belongs to an object that the fleet does not manage.
	ByFleet bool
	// Change is an encoded [CredentialUpdate], [CredentialRemove], [BudgetPut], [BudgetPutExtended],
	// [BudgetRemove], [BudgetOverride], [OutletPut] or [OutletRemove].
	Change []byte
}

// Unwrap returns the decoded change, or nil if it is not one of the allowed commands.
func (c *FleetManaged) Unwrap() shard.Command {
	var x command
	r := wire.NewReader(c.Change)
	switch wire.ReadHead(&r) {
	case kindCredentialUpdate:
		x = new(CredentialUpdate)
	case kindCredentialRemove:
		x = new(CredentialRemove)
	case kindBudgetPut:
		x = new(BudgetPut)
	case kindBudgetPutExtended, kindBudgetPutFormat9:
		x = new(BudgetPutExtended)
	case kindBudgetOverride:
		x = new(BudgetOverride)
	case kindBudgetRemove:
		x = new(BudgetRemove)
	case kindOutletPut:
		x = new(OutletPut)
	case kindOutletRemove:
		x = new(OutletRemove)
	default:
		return nil
	}
	if x.read(&r); r.End() != nil {
		return nil
	}
	return x
}

// manager records that a fleet manages an object.
type manager struct {
	object string // see managedKey
	fleet  string
}

func managedKey(table Table, name string) string { return string(rune(table)) + name }

func (x *manager) key() string { return x.object }
func (x *manager) append(dst []byte) []byte {
	return wire.AppendString(wire.AppendString(dst, x.object), x.fleet)
}
func (x *manager) read(r *wire.Reader) { x.object, x.fleet = r.Str(), r.Str() }

// ManagedBy returns the fleet that manages an object of [TableCredentials] or [TableBudgets], or "".
func (c *Control) ManagedBy(table Table, name string) string {
	m, _ := c.managers.value(managedKey(table, name))
	return m.fleet
}

// delegate records the manager of an object whose put had the outcome o; "" stands for the cluster's
// administrators. It writes the audit record r if the manager is the only change.
func (c *Control) delegate(o shard.Outcome, table Table, name, fleet string, r shard.Record) shard.Outcome {
	if o.Code != shard.OK || c.ManagedBy(table, name) == fleet {
		return o
	}
	if r.Detail = name + ": managed by its fleet"; fleet == "" {
		r.Detail = name + ": managed by the cluster's administrators"
		c.managers.remove(managedKey(table, name))
	} else {
		c.managers.put(&manager{managedKey(table, name), fleet})
	}
	if o.Replayed {
		r.Detail = wire.Cut(r.Detail, wire.MaxDetailBytes)
		c.record(r)
	}
	return shard.Outcome{}
}

// managedAccess describes the object that a [FleetManaged] command changes.
type managedAccess struct {
	exists  bool
	manager string // fleet that manages it now
	count   int    // objects of its kind that the command's fleet manages
}

func (c *Control) accessTo(table Table, name string, exists bool, fleet string) managedAccess {
	a := managedAccess{exists: exists, manager: c.ManagedBy(table, name)}
	for _, m := range c.managers.withPrefix(managedKey(table, "")) {
		if m.fleet == fleet {
			a.count++
		}
	}
	return a
}

// accessToOutlet compares only the outlet's fleet. Nodes keep the manager in its configuration.
func (c *Control) accessToOutlet(name, fleet string) managedAccess {
	old, exists := c.outlets.value(name)
	a := managedAccess{exists: exists, manager: old.Fleet}
	for _, x := range c.outlets.withPrefix((&Outlet{Name: name}).class() + "/") {
		if x.Fleet == fleet {
			a.count++
		}
	}
	return a
}

func (c *Control) fleetManaged(m *FleetManaged) shard.Outcome {
	var a managedAccess
	var apply func() shard.Outcome
	fleet, put := m.Fleet, false
	change := m.Unwrap()
	if change != nil && wire.Kinds[change.CommandKind()].Since > c.journal.Rules {
		change = nil // as in the releases that do not know it
	}
	switch x := change.(type) {
	case *CredentialUpdate:
		a, fleet, put = c.accessTo(TableCredentials, x.Name, c.credentials.get(x.Name) != nil, m.Fleet), x.Fleet, true
		apply = func() shard.Outcome { return c.updateCredential(x, m.Fleet) }
	case *CredentialRemove:
		a = c.accessTo(TableCredentials, x.Name, c.credentials.get(x.Name) != nil, m.Fleet)
		apply = func() shard.Outcome { return c.credentialRemove(x) }
	case *BudgetPut:
		a, fleet, put = c.accessTo(TableBudgets, x.Name, c.budgets.get(x.Name) != nil, m.Fleet), x.Fleet, true
		apply = func() shard.Outcome { return c.putBudget(&x.Budget, m.Fleet) }
	case *BudgetPutExtended:
		a, fleet, put = c.accessTo(TableBudgets, x.Name, c.budgets.get(x.Name) != nil, m.Fleet), x.Fleet, true
		apply = func() shard.Outcome { return c.putBudget(&x.Budget, m.Fleet) }
	case *BudgetRemove:
		a = c.accessTo(TableBudgets, x.Name, c.budgets.get(x.Name) != nil, m.Fleet)
		apply = func() shard.Outcome { return c.budgetRemove(x) }
	case *BudgetOverride:
		a = c.accessTo(TableBudgets, x.Budget, c.budgets.get(x.Budget) != nil, m.Fleet)
		apply = func() shard.Outcome { return c.budgetOverride(x) }
	case *OutletPut:
		a, fleet, put = c.accessToOutlet(x.Name, m.Fleet), x.Fleet, true
		apply = func() shard.Outcome { return c.outletPut(x) }
	case *OutletRemove:
		a = c.accessToOutlet(x.Name, m.Fleet)
		apply = func() shard.Outcome { return c.outletRemove(x) }
	}
	switch {
	case apply == nil || m.Fleet == "" || fleet != m.Fleet:
		return invalid("the change must concern a credential, budget or destination of the fleet")
	case m.ByFleet && a.exists && a.manager != m.Fleet:
		return shard.Outcome{Code: shard.Exists, Detail: "the name belongs to an object that the fleet does not manage"}
	case m.ByFleet && put && !a.exists && a.count >= MaxFleetManaged:
		return invalid(fmt.Sprintf("fleet %s has reached its limit of %d objects of this kind; remove one first", wire.Cut(m.Fleet, wire.MaxDetailBytes), MaxFleetManaged))
	}
	return apply()
}
