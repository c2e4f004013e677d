package ledger

import (
	"encoding/binary"
	"slices"
)

// Spend is one agent's daily usage of a credential for one task.
type Spend struct {
	Day        uint32 // days since 1970, UTC
	Credential string
	Agent      string
	Fleet      string
	Task       TaskID // zero: the agent held no task
	Calls      uint64
	In, Out    uint64 // tokens
	Nano       uint64 // cost, in billionths of a currency unit
}

// MaxSpends is the number of usage totals kept before format 3. Those of the oldest day are evicted first.
// Format 3 keeps the remaining ones unchanged, and stores new costs as described in control_costs.go.
const MaxSpends = 1 << 13

const dayMillis = 24 * 3600 * 1000

// key returns the row key, which sorts by day.
func (s *Spend) key() string {
	b := append(binary.BigEndian.AppendUint32(nil, s.Day), s.Task[:]...)
	return string(b) + s.Credential + "\x00" + s.Agent
}

// Spends returns up to MaxSpends usage totals of the newest days, oldest first. Callers must not modify them.
// [Control.Costs] reads all of them, and reports errors.
func (c *Control) Spends() (list []*Spend) {
	if len(c.costIndex.rows) == 0 {
		return slices.Clone(c.spends.rows)
	}
	rows, _, _ := c.Costs().Page(CostQuery{By: CostByDay | CostByTask | CostByFleet | CostByCredential | CostByAgent}, nil, MaxSpends)
	for _, r := range slices.Backward(rows) {
		list = append(list, &Spend{r.Day, r.Credential, r.Agent, r.Fleet, r.Task, r.Calls, r.In, r.Out, r.Nano})
	}
	return list
}

// spend adds a call to its usage total. A call without tokens or cost appears only in the audit
// log.
func (c *Control) spend(x *Call) {
	if c.journal.rules >= Format3 {
		if x.In|x.Out|x.Nano != 0 || x.Estimated {
			c.addCost(x)
		}
		return
	}
	if x.In+x.Out+x.Nano == 0 {
		return
	}
	s := Spend{Day: uint32(c.now / dayMillis), Credential: x.Credential, Agent: x.Agent, Fleet: x.Fleet, Task: x.Task}
	if old := c.spends.get(s.key()); old != nil {
		s = *old
	}
	s.Calls, s.In, s.Out, s.Nano = s.Calls+1, s.In+x.In, s.Out+x.Out, s.Nano+x.Nano
	if c.spends.put(&s); len(c.spends.rows) > MaxSpends {
		c.spends.remove(c.spends.rows[0].key())
	}
}

func (s *Spend) append(dst []byte) []byte {
	dst = appendString(appendString(appendString(appendUint(dst, uint64(s.Day)), s.Credential), s.Agent), s.Fleet)
	return appendUint(appendUint(appendUint(appendUint(append(dst, s.Task[:]...), s.Calls), s.In), s.Out), s.Nano)
}

func (s *Spend) read(r *reader) {
	s.Day, s.Credential, s.Agent, s.Fleet = r.uint32(), r.string(), r.string(), r.string()
	r.fixed(s.Task[:])
	s.Calls, s.In, s.Out, s.Nano = r.uint(), r.uint(), r.uint(), r.uint()
}
