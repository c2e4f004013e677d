package dispatch

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/sched"
)

// Replay re-evaluates the sampled leases in the audit log with different ranking weights.
type Replay struct {
	weights lease.RankWeights
	found   compliance.Tally
}

// NewReplay returns a Replay for the given weights, which are validated and defaulted as at node
// startup.
func NewReplay(success, load, trust float64) (*Replay, error) {
	c := sched.Config{WeightSuccess: success, WeightLoad: load, WeightTrust: trust}
	if err := c.Validate(); err != nil {
		return nil, fmt.Errorf("%s", strings.ReplaceAll(err.Error(), "sched: ", ""))
	}
	c = c.WithDefaults()
	return &Replay{weights: lease.RankWeights{Success: c.WeightSuccess, Load: c.WeightLoad, Trust: c.WeightTrust}}, nil
}

// Add evaluates an audit record. It ignores records that are not lease samples.
func (r *Replay) Add(x *api.Record) {
	if x.RulePack != compliance.Ranking {
		return
	}
	var c leaseSample
	if json.Unmarshal([]byte(x.Evidence), &c) != nil || len(c.Agents) == 0 {
		r.found.Count(compliance.Difference{Now: "unknown", Unknown: "the waiting agents"}, x.Action+":"+x.Target, x.TaskID)
		return
	}
	got := &c.Agents[0]
	d := compliance.Difference{Then: got.Agent, Now: got.Agent}
	was, is := c.winner(lease.RankWeights(c.Weights)), c.winner(r.weights)
	switch {
	case c.Left > 0:
		d.Now, d.Unknown = "unknown", "more agents than a record holds"
	case is != was: // count only differences that the weights cause, not timing
		d.Now, d.Rule = is.Agent, r.weights.Decisive(is.standing(), got.standing())
		if got.Away && !is.Away && r.weights.Score(got.standing()) >= r.weights.Score(is.standing()) {
			d.Rule = "node locality"
		}
	}
	r.found.Count(d, x.Action+":"+x.Target, x.TaskID)
}

// Differences returns the results of the replay.
func (r *Replay) Differences() []compliance.Difference { return r.found.List() }

func (r *candidate) standing() lease.RankInputs {
	return lease.RankInputs{Success: r.Success, Load: r.Load, Trust: r.Trust}
}

// winner returns the agent that the weights w select: the best agent waiting on the shard leader, unless a
// remote agent leads it by a margin. Ties go to the earlier entry; the agent that really got the lease is
// listed first.
func (c *leaseSample) winner(w lease.RankWeights) *candidate {
	var best [2]*candidate // the best local and the best remote candidate
	for i := range c.Agents {
		x := &c.Agents[i]
		at := &best[0]
		if x.Away {
			at = &best[1]
		}
		if *at == nil || w.Score(x.standing()) > w.Score((*at).standing()) {
			*at = x
		}
	}
	here, away := best[0], best[1]
	if here == nil || away != nil && (outranks(&w, away.standing(), here.standing()) ||
		w.Score(away.standing()) > w.Score(here.standing())+remoteMargin*(w.Success+w.Load+w.Trust)) {
		return away
	}
	return here
}
