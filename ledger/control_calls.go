package ledger

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// CallsMade records a batch of calls that agents made with credentials.
type CallsMade struct {
	Node   uint64 // raft ID
	Number uint64 // increases with each of the node's batches; used for deduplication
	Calls  []Call
}

// Call is one call that an agent made with a credential.
type Call struct {
	Millis       int64 // start time
	Credential   string
	Actor        string // owner of the API token
	Agent        string
	Fleet        string
	Task         TaskID // zero: the agent held no task
	Method, Path string
	Status       uint32 // HTTP status returned to the caller
	In, Out      uint64 // token counts from the response
	Nano         uint64 // cost, in billionths of a currency unit

	// Since Format3.
	Model     string
	Root      TaskID // the topmost ancestor of Task; zero if Task has no parent
	Ancestors string // the IDs of up to MaxAncestors ancestors of Task, 16 bytes each, ending with Root
	Estimated bool   // the origin did not report the usage completely
	Unpriced  bool   // the model has no price, so Nano comes from the fallback price
}

// MaxCalls is the maximum number of calls in one command.
const MaxCalls = 1 << 12

const minCallBytes = 11 + 16

func (*CallsMade) kind() kind { return kindCallsMade }

// Append implements Command.
func (c *CallsMade) Append(dst []byte) []byte {
	dst = appendUint(appendUint(appendUint(appendHead(dst, kindCallsMade), c.Node), c.Number), uint64(len(c.Calls)))
	for i := range c.Calls {
		dst = c.Calls[i].append(dst)
	}
	return dst
}

// append encodes the fields that Format2 has.
func (x *Call) append(dst []byte) []byte {
	dst = appendString(appendString(appendString(appendInt(dst, x.Millis), x.Credential), x.Actor), x.Agent)
	dst = append(appendString(dst, x.Fleet), x.Task[:]...)
	dst = appendUint(appendString(appendString(dst, x.Method), x.Path), uint64(x.Status))
	return appendUint(appendUint(appendUint(dst, x.In), x.Out), x.Nano)
}

func (c *CallsMade) read(r *reader) {
	c.Node, c.Number = r.uint(), r.uint()
	for range r.count(minCallBytes) {
		c.Calls = append(c.Calls, readCall(r))
	}
}

func readCall(r *reader) Call {
	x := Call{Millis: r.int(), Credential: r.string(), Actor: r.string(), Agent: r.string(), Fleet: r.string()}
	r.fixed(x.Task[:])
	x.Method, x.Path, x.Status = r.string(), r.string(), r.uint32()
	x.In, x.Out, x.Nano = r.uint(), r.uint(), r.uint()
	return x
}

// appendPriced encodes all fields.
func (x *Call) appendPriced(dst []byte) []byte {
	dst = append(appendString(x.append(dst), x.Model), x.Root[:]...)
	return appendBool(appendBool(appendString(dst, x.Ancestors), x.Estimated), x.Unpriced)
}

func readPricedCall(r *reader) Call {
	x := readCall(r)
	x.Model = r.string()
	r.fixed(x.Root[:])
	x.Ancestors, x.Estimated, x.Unpriced = r.text(), r.bool(), r.bool()
	return x
}

func (x *Call) detail() string {
	usage := ""
	if x.In+x.Out > 0 {
		usage = fmt.Sprintf(", %d tokens in, %d out", x.In, x.Out)
	}
	return fmt.Sprintf("%s: %d for %s %s%s", x.Credential, x.Status, x.Method, x.Path, usage)
}

// callCount is the number of a node's last batch of calls.
type callCount struct{ node, number uint64 }

func (x *callCount) key() string              { return raftName(x.node) }
func (x *callCount) append(dst []byte) []byte { return appendUint(appendUint(dst, x.node), x.number) }
func (x *callCount) read(r *reader)           { x.node, x.number = r.uint(), r.uint() }
func (x *callCount) hash(h uint64) uint64     { return mix(mix(h, x.node), x.number) }

func (c *Control) callsMade(x *CallsMade) Outcome {
	return c.recordCalls(x.Node, x.Number, x.Calls, (*Call).detail)
}

// recordCalls writes the audit records and usage totals of a node's batch, unless it is a duplicate.
func (c *Control) recordCalls(node, number uint64, calls []Call, detail func(*Call) string) Outcome {
	if len(calls) > MaxCalls {
		return invalidf("the batch has %d calls; the limit is %d", len(calls), MaxCalls)
	}
	switch last := c.callCounts.get(raftName(node)); {
	case last != nil && number <= last.number:
		return Outcome{Replayed: true}
	case last == nil && c.node(node) == nil:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("there is no node with raft ID %016x", node)}
	}
	c.callCounts.put(&callCount{node, number})
	for i := range calls {
		k := &calls[i]
		c.record(Record{Verb: VerbCredentialUse, Task: k.Task, Fleet: cut(k.Fleet, maxNameBytes), Agent: cut(k.Agent, maxNameBytes), Actor: cut(k.Actor, maxNameBytes), StartedMillis: k.Millis,
			Detail: cut(detail(k), maxDetailBytes)})
		c.spend(k)
	}
	return Outcome{}
}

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
			c.changeCost(x, false)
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
