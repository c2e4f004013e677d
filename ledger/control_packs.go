package ledger

import (
	"fmt"
	"slices"
	"strings"
)

// Compliance commands store rule packs and bind them to fleets. A pack's text is opaque to the
// ledger. Nodes evaluate packs and record the verdict with [Ruled].

// Rule pack limits.
const (
	MaxPacks         = 64        // per cluster, counting each version; at most 16 MiB in memory
	MaxPackTextBytes = 256 << 10 // per pack
	MaxFleetPacks    = 16        // per fleet
	MaxBoundFleets   = 1 << 10
)

// Pack is a rule pack, stored verbatim. Each version is immutable.
type Pack struct {
	Name   string // ID@version
	Text   []byte // YAML; shared, read-only
	By     string
	Millis int64
}

// Binding lists the packs that a fleet's intents are checked against.
type Binding struct {
	Fleet string
	Packs []string // pack names, in evaluation order
}

// PackPut stores a rule pack.
type PackPut struct {
	Name string
	Text []byte
	By   string
}

func (*PackPut) kind() kind { return kindPackPut }

// Append implements Command.
func (c *PackPut) Append(dst []byte) []byte {
	return appendString(appendBytes(appendString(appendHead(dst, kindPackPut), c.Name), c.Text), c.By)
}

func (c *PackPut) read(r *reader) { c.Name, c.Text, c.By = r.string(), r.bytes(), r.string() }

// PackRemove deletes a pack that is not bound to any fleet.
type PackRemove struct{ Name, By string }

func (*PackRemove) kind() kind { return kindPackRemove }

// Append implements Command.
func (c *PackRemove) Append(dst []byte) []byte {
	return appendString(appendString(appendHead(dst, kindPackRemove), c.Name), c.By)
}

func (c *PackRemove) read(r *reader) { c.Name, c.By = r.string(), r.string() }

// FleetBind replaces a fleet's packs. An empty list removes the binding.
type FleetBind struct {
	Fleet string
	Packs []string
	By    string
}

func (*FleetBind) kind() kind { return kindFleetBind }

// Append implements Command.
func (c *FleetBind) Append(dst []byte) []byte {
	return appendString(appendStrings(appendString(appendHead(dst, kindFleetBind), c.Fleet), c.Packs), c.By)
}

func (c *FleetBind) read(r *reader) { c.Fleet, c.Packs, c.By = r.string(), readStrings(r), r.string() }

// Packs returns the rule packs, sorted by name.
func (c *Control) Packs() []Pack { return c.packs.values() }

// Bindings returns the bindings, sorted by fleet.
func (c *Control) Bindings() []Binding {
	return slices.DeleteFunc(c.bindings.values(), func(b Binding) bool { return b.listsOwn() })
}

// Binding returns the packs bound to a fleet, in evaluation order.
func (c *Control) Binding(fleet string) []Pack {
	var out []Pack
	b, _ := c.bindings.value(fleet)
	for _, name := range b.Packs {
		if p := c.packs.get(name); p != nil {
			out = append(out, *p)
		}
	}
	return out
}

func (c *Control) packPut(x *PackPut) Outcome {
	old, known := c.packs.value(x.Name)
	switch {
	case x.Name == "" || max(len(x.Name), len(x.By)) > maxNameBytes || len(x.Text) == 0 || len(x.Text) > MaxPackTextBytes:
		return invalidf("a rule pack requires a name of 1 to %d bytes and a text of 1 to %d bytes", maxNameBytes, MaxPackTextBytes)
	case known && slices.Equal(old.Text, x.Text):
		return Outcome{Replayed: true}
	case known:
		return Outcome{Code: Exists, Detail: fmt.Sprintf("pack %s already exists with different content", x.Name)}
	case c.packs.full():
		return invalidf("the limit of %d rule packs is reached; remove one that no fleet is bound to", MaxPacks)
	}
	c.packs.put(&Pack{Name: x.Name, Text: x.Text, By: x.By, Millis: c.now})
	c.record(Record{Verb: VerbPackPut, Actor: x.By, Pack: x.Name, Detail: x.Name, RequestDigest: digest(x.Text)})
	return Outcome{}
}

func (c *Control) packRemove(x *PackRemove) Outcome {
	if old, o := c.packs.removable(x.Name, x.By, "pack"); old == nil {
		return o
	}
	for _, b := range c.bindings.rows {
		if slices.Contains(b.Packs, x.Name) && !b.listsOwn() {
			return Outcome{Code: BadState, Detail: fmt.Sprintf("pack %s is bound to fleet %s", x.Name, b.Fleet)}
		}
	}
	c.packs.remove(x.Name)
	c.record(Record{Verb: VerbPackRemove, Actor: x.By, Pack: x.Name, Detail: x.Name})
	return Outcome{}
}

func (c *Control) replaceBinding(x *FleetBind) Outcome {
	old, known := c.bindings.value(x.Fleet)
	switch {
	case x.Fleet == "" || max(len(x.Fleet), len(x.By)) > maxNameBytes || len(x.Packs) > MaxFleetPacks:
		return invalidf("a binding requires a fleet and at most %d packs, and names must not exceed %d bytes", MaxFleetPacks, maxNameBytes)
	case slices.Equal(old.Packs, x.Packs):
		return Outcome{Replayed: true}
	case !known && c.bindings.full():
		return invalidf("the limit of %d fleets with rule packs is reached", MaxBoundFleets)
	}
	for k, name := range x.Packs {
		if c.packs.get(name) == nil {
			return Outcome{Code: NotFound, Detail: fmt.Sprintf("there is no pack %s", cut(name, maxNameBytes))}
		}
		if slices.Contains(x.Packs[:k], name) {
			return invalid("pack " + name + " is listed twice")
		}
	}
	if len(x.Packs) == 0 {
		c.bindings.remove(x.Fleet)
	} else {
		c.bindings.put(&Binding{x.Fleet, x.Packs})
	}
	c.recordBinding(x)
	return Outcome{}
}

func (c *Control) recordBinding(x *FleetBind) {
	names := strings.Join(x.Packs, ",")
	c.record(Record{Verb: VerbFleetBind, Actor: x.By, Fleet: x.Fleet, Pack: names, Detail: cut(names, maxDetailBytes)})
}

func (p *Pack) key() string { return p.Name }

func (p *Pack) append(dst []byte) []byte {
	return appendInt(appendString(appendBytes(appendString(dst, p.Name), p.Text), p.By), p.Millis)
}

func (p *Pack) read(r *reader) {
	p.Name, p.Text, p.By, p.Millis = r.string(), r.bytes(), r.string(), r.int()
}

func (b *Binding) key() string { return b.Fleet }

func (b *Binding) append(dst []byte) []byte {
	return appendStrings(appendString(dst, b.Fleet), b.Packs)
}

func (b *Binding) read(r *reader) { b.Fleet, b.Packs = r.string(), readStrings(r) }
