package ledger

// Strictness is a fleet's policy for reservation conflicts.
type Strictness struct {
	Fleet     string // or EveryFleet
	Strict    bool   // reservations also conflict across working trees
	Across    bool   // reservations also conflict with those of other fleets that set Across
	By        string
	SetMillis int64
}

// FleetReservations sets or removes the [Strictness] for a fleet's new reservations. A fleet
// without one uses the [EveryFleet] policy. If neither exists, both options are off.
type FleetReservations struct {
	Fleet  string
	Remove bool
	Strict bool
	Across bool
	By     string
}

func (*FleetReservations) kind() kind { return kindFleetReservations }

// Append implements Command.
func (c *FleetReservations) Append(dst []byte) []byte {
	dst = appendBool(appendString(appendHead(dst, kindFleetReservations), c.Fleet), c.Remove)
	return appendString(append(dst, strictnessFlags(c.Strict, c.Across)), c.By)
}

func (c *FleetReservations) read(r *reader) {
	c.Fleet, c.Remove = r.string(), r.bool()
	c.Strict, c.Across = readStrictness(r)
	c.By = r.string()
}

func strictnessFlags(strict, across bool) (flags uint8) {
	if strict {
		flags = 1
	}
	if across {
		flags |= 2
	}
	return flags
}

func readStrictness(r *reader) (strict, across bool) {
	flags := r.u8()
	if flags > 3 {
		r.fail("unknown reservation policy flags")
	}
	return flags&1 != 0, flags&2 != 0
}

// Strictnesses returns the reservation policies, sorted by fleet.
func (c *Control) Strictnesses() []Strictness { return c.strictness.values() }

// StrictnessOf returns the policy that applies to a fleet's new reservations.
func (c *Control) StrictnessOf(fleet string) Strictness {
	p, known := c.strictness.value(fleet)
	if !known {
		p, _ = c.strictness.value(EveryFleet)
	}
	return p
}

// Strict reports whether a fleet's new reservations conflict across working trees.
func (c *Control) Strict(fleet string) bool { return c.StrictnessOf(fleet).Strict }

func (c *Control) fleetReservations(x *FleetReservations) Outcome {
	p := Strictness{Fleet: x.Fleet, Strict: x.Strict, Across: x.Across, By: x.By, SetMillis: c.now}
	return setPolicy(&c.strictness, &p, policyChange{"a reservation policy", VerbFleetReservations, x.By, x.Remove})
}

func (p *Strictness) key() string      { return p.Fleet }
func (p *Strictness) validate() string { return "" }

func (p *Strictness) detail(removed bool) string {
	if removed {
		return "reservations: removed"
	}
	what := "reservations: not strict"
	if p.Strict {
		what = "reservations: strict"
	}
	if p.Across {
		what += ", across fleets"
	}
	return what
}

func (p *Strictness) append(dst []byte) []byte {
	return appendInt(appendString(append(appendString(dst, p.Fleet), strictnessFlags(p.Strict, p.Across)), p.By), p.SetMillis)
}

func (p *Strictness) read(r *reader) {
	p.Fleet = r.string()
	p.Strict, p.Across = readStrictness(r)
	p.By, p.SetMillis = r.string(), r.int()
}
