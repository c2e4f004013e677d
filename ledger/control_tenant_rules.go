package ledger

import (
	"fmt"
	"slices"
	"strings"
)

// Since format 3, a fleet's administrators can change their own packs and gates, but not those of
// the cluster's administrators. Each command checks ownership and writes in one step.
const (
	kindFleetBindOwn kind = iota + 222
	kindDocumentSwap
)

// ownPrefix begins the key of a row of the bindings table that lists the packs that a fleet's
// administrators bound. No fleet name contains it.
const ownPrefix = "\x00own\x00"

// FleetBindOwn is a [FleetBind] by an administrator of the fleet. The outcome is [BadState] if it
// would unbind a pack that the cluster's administrators bound.
type FleetBindOwn FleetBind

func (*FleetBindOwn) kind() kind { return kindFleetBindOwn }

// Append implements Command.
func (c *FleetBindOwn) Append(dst []byte) []byte {
	return appendString(appendStrings(appendString(appendHead(dst, kindFleetBindOwn), c.Fleet), c.Packs), c.By)
}

func (c *FleetBindOwn) read(r *reader) { (*FleetBind)(c).read(r) }

func (b *Binding) listsOwn() bool { return strings.HasPrefix(b.Fleet, ownPrefix) }

// ImposedPacks returns the packs of a fleet's binding that its administrators cannot unbind.
func (c *Control) ImposedPacks(fleet string) []string {
	all, _ := c.bindings.value(fleet)
	own, _ := c.bindings.value(ownPrefix + fleet)
	return slices.DeleteFunc(slices.Clone(all.Packs), func(name string) bool { return slices.Contains(own.Packs, name) })
}

func (c *Control) fleetBindOwn(x *FleetBindOwn) Outcome {
	imposed := c.ImposedPacks(x.Fleet)
	if slices.ContainsFunc(imposed, func(name string) bool { return !slices.Contains(x.Packs, name) }) {
		return Outcome{Code: BadState, Detail: strings.Join(imposed, " ")}
	}
	own := slices.DeleteFunc(slices.Clone(x.Packs), func(name string) bool { return slices.Contains(imposed, name) })
	if len(own) > 0 && c.bindings.get(ownPrefix+x.Fleet) == nil && len(c.bindings.rows)+2 > MaxBoundFleets {
		return invalidf("the limit of %d fleets with rule packs is reached", MaxBoundFleets)
	}
	o := c.replaceBinding((*FleetBind)(x))
	if o.Code == OK {
		c.setOwnPacks(x.Fleet, own)
	}
	return o
}

// fleetBind applies a binding by the cluster's administrators, which imposes all of its packs.
func (c *Control) fleetBind(x *FleetBind) Outcome {
	o := c.replaceBinding(x)
	if o.Code != OK || c.journal.rules < Format3 || c.bindings.get(ownPrefix+x.Fleet) == nil {
		return o
	}
	c.setOwnPacks(x.Fleet, nil)
	if o.Replayed {
		c.recordBinding(x)
	}
	return Outcome{}
}

func (c *Control) setOwnPacks(fleet string, packs []string) {
	if key := ownPrefix + fleet; len(packs) > 0 {
		c.bindings.put(&Binding{key, packs})
	} else if c.bindings.get(key) != nil {
		c.bindings.remove(key)
	}
}

// DocumentSwap replaces or deletes a document if it has not changed since it was read. Otherwise
// the outcome is [Exists].
type DocumentSwap struct {
	Name string
	Was  [32]byte // SHA-256 of the stored text; zero: the document must not exist
	Text []byte   // empty: delete the document
	By   string
}

func (*DocumentSwap) kind() kind { return kindDocumentSwap }

// Append implements Command.
func (c *DocumentSwap) Append(dst []byte) []byte {
	dst = appendHash(appendString(appendHead(dst, kindDocumentSwap), c.Name), &c.Was)
	return appendString(appendBytes(dst, c.Text), c.By)
}

func (c *DocumentSwap) read(r *reader) {
	c.Name = r.string()
	r.hash(&c.Was)
	c.Text, c.By = r.bytes(), r.string()
}

func (c *Control) documentSwap(x *DocumentSwap) Outcome {
	old, _ := c.documents.value(x.Name)
	switch {
	case len(x.Text) > 0 && string(old.Text) == string(x.Text):
		return Outcome{Replayed: true}
	case digest(old.Text) != x.Was:
		return Outcome{Code: Exists, Detail: fmt.Sprintf("%s was changed by another request", cut(x.Name, maxNameBytes))}
	case len(x.Text) == 0:
		return c.documentRemove(&DocumentRemove{Name: x.Name, By: x.By})
	}
	return c.documentPut(&DocumentPut{Name: x.Name, Text: x.Text, By: x.By})
}
