package ledger

import "fmt"

const kindFleetAutonomy kind = 135

// Autonomy is the minimum trust score that a fleet requires before giving an agent unapproved
// tasks.
type Autonomy struct {
	Fleet     string // or EveryFleet
	Score     uint32 // in thousandths
	By        string
	SetMillis int64
}

// FleetAutonomy sets or removes a fleet's [Autonomy] policy. A fleet without one uses the
// [EveryFleet] policy. If neither exists, any agent may take any task.
type FleetAutonomy struct {
	Fleet  string
	Remove bool
	Score  uint32
	By     string
}

func (*FleetAutonomy) kind() kind { return kindFleetAutonomy }

// Append implements Command.
func (c *FleetAutonomy) Append(dst []byte) []byte {
	dst = appendBool(appendString(appendHead(dst, kindFleetAutonomy), c.Fleet), c.Remove)
	return appendString(appendUint(dst, uint64(c.Score)), c.By)
}

func (c *FleetAutonomy) read(r *reader) {
	c.Fleet, c.Remove, c.Score, c.By = r.string(), r.bool(), r.uint32(), r.string()
}

// Autonomies returns the autonomy policies, sorted by fleet.
func (c *Control) Autonomies() []Autonomy { return c.autonomies.values() }

func (c *Control) fleetAutonomy(x *FleetAutonomy) Outcome {
	p := &Autonomy{Fleet: x.Fleet, Score: x.Score, By: x.By, SetMillis: c.now}
	return setPolicy(&c.autonomies, p, policyChange{"an autonomy policy", VerbFleetAutonomy, x.By, x.Remove})
}

const maxScore = 1000

func (p *Autonomy) key() string { return p.Fleet }

func (p *Autonomy) validate() string {
	if p.Score > maxScore {
		return fmt.Sprintf("the score must not exceed %d (in thousandths)", maxScore)
	}
	return ""
}

func (p *Autonomy) detail(removed bool) string {
	if removed {
		return "autonomy: off"
	}
	return fmt.Sprintf("autonomy: from a trust of %d thousandths", p.Score)
}

func (p *Autonomy) append(dst []byte) []byte {
	return appendInt(appendString(appendUint(appendString(dst, p.Fleet), uint64(p.Score)), p.By), p.SetMillis)
}

func (p *Autonomy) read(r *reader) {
	p.Fleet, p.Score, p.By, p.SetMillis = r.string(), r.uint32(), r.string(), r.int()
}
