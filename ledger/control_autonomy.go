package ledger

import "fmt"

const (
	kindFleetAutonomy         kind = 135
	kindFleetAutonomyEvidence kind = 81 // since Format3
)

// MaxMinEvidence limits [Autonomy.MinEvidence].
const MaxMinEvidence = EvidenceWindow / 2

// Autonomy is the minimum trust score that a fleet requires before giving an agent unapproved
// tasks.
type Autonomy struct {
	Fleet     string // or EveryFleet
	Score     uint32 // in thousandths
	By        string
	SetMillis int64
	// MinEvidence is the number of results that an agent's version needs for the task's capability. They
	// must reach Score too. 0: only the agent's overall score counts.
	MinEvidence uint32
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

// FleetAutonomyEvidence is a [FleetAutonomy] with a minimum of evidence.
type FleetAutonomyEvidence struct {
	Fleet              string
	Score, MinEvidence uint32
	By                 string
}

func (*FleetAutonomyEvidence) kind() kind { return kindFleetAutonomyEvidence }

// Append implements Command.
func (c *FleetAutonomyEvidence) Append(dst []byte) []byte {
	dst = appendUint(appendString(appendHead(dst, kindFleetAutonomyEvidence), c.Fleet), uint64(c.Score))
	return appendString(appendUint(dst, uint64(c.MinEvidence)), c.By)
}

func (c *FleetAutonomyEvidence) read(r *reader) {
	*c = FleetAutonomyEvidence{r.string(), r.uint32(), r.uint32(), r.string()}
}

func (c *Control) fleetAutonomyEvidence(x *FleetAutonomyEvidence) Outcome {
	p := &Autonomy{Fleet: x.Fleet, Score: x.Score, By: x.By, SetMillis: c.now, MinEvidence: x.MinEvidence}
	return setPolicy(&c.autonomies, p, policyChange{"an autonomy policy", VerbFleetAutonomy, x.By, false})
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
	if p.MinEvidence > MaxMinEvidence {
		return fmt.Sprintf("the minimum evidence must not exceed %d results", MaxMinEvidence)
	}
	return ""
}

func (p *Autonomy) detail(removed bool) string {
	if removed {
		return "autonomy: off"
	}
	if p.MinEvidence > 0 {
		return fmt.Sprintf("autonomy: from a trust of %d thousandths, and %d results for the capability", p.Score, p.MinEvidence)
	}
	return fmt.Sprintf("autonomy: from a trust of %d thousandths", p.Score)
}

func (p *Autonomy) append(dst []byte) []byte {
	dst = appendInt(appendString(appendUint(appendString(dst, p.Fleet), uint64(p.Score)), p.By), p.SetMillis)
	if p.MinEvidence > 0 {
		dst = appendUint(dst, uint64(p.MinEvidence))
	}
	return dst
}

func (p *Autonomy) read(r *reader) {
	p.Fleet, p.Score, p.By, p.SetMillis = r.string(), r.uint32(), r.string(), r.int()
	if r.err == nil && len(r.rest()) > 0 {
		p.MinEvidence = r.uint32()
	}
}
