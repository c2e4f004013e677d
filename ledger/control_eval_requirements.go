package ledger

import (
	"fmt"
	"slices"
)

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
