package ledger

import (
	"fmt"
	"slices"
	"strings"
)

// Demand is the certification tier that a fleet requires for a capability.
type Demand struct {
	Capability string // action:target; either part may be the wildcard *
	Tier       Tier
}

// Demands are a fleet's requirements for the agents that take its tasks.
type Demands struct {
	Fleet     string // or EveryFleet
	List      []Demand
	Only      string // the only agent that may take the tasks; empty: any
	EndMillis int64  // expiry time; 0: never
	By        string
	SetMillis int64
	Evals     []EvalDemand // see [Demands.Eval]
}

// FleetDemands sets or removes a fleet's requirements. A fleet without any uses those of
// [EveryFleet].
type FleetDemands struct {
	Fleet      string
	Remove     bool
	List       []Demand
	Only       string
	LifeMillis int64 // 0: no expiry
	By         string
}

func (*FleetDemands) kind() kind { return kindFleetDemands }

// Append implements Command.
func (c *FleetDemands) Append(dst []byte) []byte {
	return c.appendFields(appendHead(dst, kindFleetDemands))
}

func (c *FleetDemands) appendFields(dst []byte) []byte {
	dst = appendDemands(appendBool(appendString(dst, c.Fleet), c.Remove), c.List)
	return appendString(appendInt(appendString(dst, c.Only), c.LifeMillis), c.By)
}

func (c *FleetDemands) read(r *reader) {
	c.Fleet, c.Remove, c.List = r.string(), r.bool(), readDemands(r)
	c.Only, c.LifeMillis, c.By = r.string(), r.int(), r.string()
}

// MaxDemands is the maximum number of requirements per fleet.
const MaxDemands = 64

func appendDemands(dst []byte, list []Demand) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for i := range list {
		dst = append(appendString(dst, list[i].Capability), uint8(list[i].Tier))
	}
	return dst
}

func readDemands(r *reader) (list []Demand) {
	for range r.count(2) {
		list = append(list, Demand{r.string(), Tier(r.u8())})
	}
	return list
}

// Demands returns all requirements, including expired ones, sorted by fleet.
func (c *Control) Demands() []Demands { return c.demands.values() }

func (c *Control) fleetDemands(x *FleetDemands) Outcome { return c.setDemands(x, nil) }

func (c *Control) setDemands(x *FleetDemands, evals []EvalDemand) Outcome {
	for i := len(c.demands.rows) - 1; i >= 0; i-- { // drop expired requirements left behind by test runs
		if p := c.demands.rows[i]; p.EndMillis != 0 && p.EndMillis <= c.now && p.Fleet != x.Fleet {
			setPolicy(&c.demands, &Demands{Fleet: p.Fleet}, policyChange{"certificate requirements", VerbFleetRequirements, "", true})
		}
	}
	p := Demands{Fleet: x.Fleet, List: x.List, Evals: evals, Only: x.Only, By: x.By, SetMillis: c.now}
	if x.LifeMillis != 0 {
		p.EndMillis = c.now + x.LifeMillis
	}
	return setPolicy(&c.demands, &p, policyChange{"certificate requirements", VerbFleetRequirements, x.By, x.Remove})
}

func (p *Demands) key() string { return p.Fleet }

func (p *Demands) validate() string {
	if len(p.List) > MaxDemands || len(p.Only) > maxNameBytes || p.EndMillis < 0 || p.EndMillis-p.SetMillis > MaxRetentionMillis {
		return fmt.Sprintf("a fleet can have at most %d requirements, and the agent name and expiry time must be within their limits", MaxDemands)
	}
	for _, d := range p.List {
		action, target, ok := strings.Cut(d.Capability, ":")
		if !ok || action == "" || target == "" || len(d.Capability) > 2*maxNameBytes || d.Tier == TierNone || d.Tier >= tierEnd {
			return fmt.Sprintf("requirement %.80q must have the form ACTION:TARGET and the tier blueprint, ready or certified", d.Capability)
		}
	}
	return ""
}

func (p *Demands) detail(removed bool) string {
	if removed {
		return "demands: none"
	}
	var parts []string
	for i, d := range p.List {
		parts = append(parts, d.Capability+" "+d.Tier.String()+p.Eval(i).detail())
	}
	if p.Only != "" {
		parts = append(parts, "only for agent "+p.Only)
	}
	if p.EndMillis != 0 {
		parts = append(parts, fmt.Sprintf("until %d", p.EndMillis))
	}
	return "demands: " + strings.Join(parts, ", ")
}

func (p *Demands) append(dst []byte) []byte {
	dst = appendInt(appendString(appendDemands(appendString(dst, p.Fleet), p.List), p.Only), p.EndMillis)
	dst = appendInt(appendString(dst, p.By), p.SetMillis)
	if len(p.Evals) == 0 { // the released encoding
		return dst
	}
	return appendEvalDemands(dst, p.Evals)
}

func (p *Demands) read(r *reader) {
	p.Fleet, p.List = r.string(), readDemands(r)
	p.Only, p.EndMillis, p.By, p.SetMillis = r.string(), r.int(), r.string(), r.int()
	if r.err == nil && len(r.rest()) > 0 {
		p.Evals = readEvalDemands(r)
	}
}

const kindFleetEvalDemands kind = 85

// EvalDemand is a minimum score on an eval set. The zero value requires nothing.
type EvalDemand struct {
	Set      string // digest of the eval set
	MinScore uint32 // up to FullScore
}

// FleetEvalDemands is like [FleetDemands], with an eval set for some of the requirements.
type FleetEvalDemands struct {
	FleetDemands
	Evals []EvalDemand // one for each element of List
}

func (*FleetEvalDemands) kind() kind { return kindFleetEvalDemands }

// Append implements Command.
func (c *FleetEvalDemands) Append(dst []byte) []byte {
	return appendEvalDemands(c.appendFields(appendHead(dst, kindFleetEvalDemands)), c.Evals)
}

func (c *FleetEvalDemands) read(r *reader) {
	c.FleetDemands.read(r)
	c.Evals = readEvalDemands(r)
}

func (c *Control) fleetEvalDemands(x *FleetEvalDemands) Outcome {
	bad := func(e EvalDemand) bool {
		return len(e.Set) > maxEvalSetBytes || e.MinScore > FullScore || (e.Set == "") != (e.MinScore == 0)
	}
	if len(x.Evals) != len(x.List) || slices.ContainsFunc(x.Evals, bad) {
		return invalid("an eval requirement needs the digest of a set and a minimum score of at most 1")
	}
	return c.setDemands(&x.FleetDemands, x.Evals)
}

// Eval returns the eval set that p.List[i] requires, if any.
func (p *Demands) Eval(i int) EvalDemand {
	if i < len(p.Evals) {
		return p.Evals[i]
	}
	return EvalDemand{}
}

func (e EvalDemand) detail() string {
	if e.Set == "" {
		return ""
	}
	return fmt.Sprintf(" with %d/%d on %s", e.MinScore, FullScore, e.Set)
}

func appendEvalDemands(dst []byte, list []EvalDemand) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for _, e := range list {
		dst = appendUint(appendString(dst, e.Set), uint64(e.MinScore))
	}
	return dst
}

func readEvalDemands(r *reader) (list []EvalDemand) {
	for range r.count(2) {
		list = append(list, EvalDemand{r.string(), r.uint32()})
	}
	return list
}
