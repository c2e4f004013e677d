package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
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

// MaxDemands is the maximum number of requirements per fleet.
const MaxDemands = 64

func appendDemands(dst []byte, list []Demand) []byte {
	dst = wire.AppendUint(dst, uint64(len(list)))
	for i := range list {
		dst = append(wire.AppendString(dst, list[i].Capability), uint8(list[i].Tier))
	}
	return dst
}

func readDemands(r *wire.Reader) (list []Demand) {
	for range r.Count(2) {
		list = append(list, Demand{r.Str(), Tier(r.U8())})
	}
	return list
}

// Demands returns all requirements, including expired ones, sorted by fleet.
func (c *Control) Demands() []Demands { return c.demands.values() }

func (c *Control) fleetDemands(x *FleetDemands) shard.Outcome { return c.setDemands(x, nil) }

func (c *Control) setDemands(x *FleetDemands, evals []EvalDemand) shard.Outcome {
	for i := len(c.demands.rows) - 1; i >= 0; i-- { // drop expired requirements left behind by test runs
		if p := c.demands.rows[i]; p.EndMillis != 0 && p.EndMillis <= c.now && p.Fleet != x.Fleet {
			setPolicy(&c.demands, &Demands{Fleet: p.Fleet}, policyChange{"certificate requirements", shard.VerbFleetRequirements, "", true})
		}
	}
	p := Demands{Fleet: x.Fleet, List: x.List, Evals: evals, Only: x.Only, By: x.By, SetMillis: c.now}
	if x.LifeMillis != 0 {
		p.EndMillis = c.now + x.LifeMillis
	}
	return setPolicy(&c.demands, &p, policyChange{"certificate requirements", shard.VerbFleetRequirements, x.By, x.Remove})
}

func (p *Demands) key() string { return p.Fleet }

func (p *Demands) validate() string {
	if len(p.List) > MaxDemands || len(p.Only) > wire.MaxNameBytes || p.EndMillis < 0 || p.EndMillis-p.SetMillis > MaxRetentionMillis {
		return fmt.Sprintf("a fleet can have at most %d requirements, and the agent name and expiry time must be within their limits", MaxDemands)
	}
	for _, d := range p.List {
		action, target, ok := strings.Cut(d.Capability, ":")
		if !ok || action == "" || target == "" || len(d.Capability) > 2*wire.MaxNameBytes || d.Tier == TierNone || d.Tier >= tierEnd {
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
	dst = wire.AppendInt(wire.AppendString(appendDemands(wire.AppendString(dst, p.Fleet), p.List), p.Only), p.EndMillis)
	dst = wire.AppendInt(wire.AppendString(dst, p.By), p.SetMillis)
	if len(p.Evals) == 0 { // the released encoding
		return dst
	}
	return appendEvalDemands(dst, p.Evals)
}

func (p *Demands) read(r *wire.Reader) {
	p.Fleet, p.List = r.Str(), readDemands(r)
	p.Only, p.EndMillis, p.By, p.SetMillis = r.Str(), r.Int(), r.Str(), r.Int()
	if r.Err == nil && len(r.Rest()) > 0 {
		p.Evals = readEvalDemands(r)
	}
}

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

func (c *Control) fleetEvalDemands(x *FleetEvalDemands) shard.Outcome {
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
	dst = wire.AppendUint(dst, uint64(len(list)))
	for _, e := range list {
		dst = wire.AppendUint(wire.AppendString(dst, e.Set), uint64(e.MinScore))
	}
	return dst
}

func readEvalDemands(r *wire.Reader) (list []EvalDemand) {
	for range r.Count(2) {
		list = append(list, EvalDemand{r.Str(), r.Uint32()})
	}
	return list
}
