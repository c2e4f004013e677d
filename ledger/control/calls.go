package control

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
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
	Task         shard.TaskID // zero: the agent held no task
	Method, Path string
	Status       uint32 // HTTP status returned to the caller
	In, Out      uint64 // token counts from the response
	Nano         uint64 // cost, in billionths of a currency unit

	// Since Format3.
	Model     string
	Root      shard.TaskID // the topmost ancestor of Task; zero if Task has no parent
	Ancestors string       // the IDs of up to MaxAncestors ancestors of Task, 16 bytes each, ending with Root
	Estimated bool         // the origin did not report the usage completely
	Unpriced  bool         // the model has no price, so Nano comes from the fallback price

	// Since Format9.
	Customer string // empty: none
}

// MaxCalls is the maximum number of calls in one command.
const MaxCalls = 1 << 12

const minCallBytes = 11 + 16

// append encodes the fields that Format2 has.
func (x *Call) append(dst []byte) []byte {
	dst = wire.AppendString(wire.AppendString(wire.AppendString(wire.AppendInt(dst, x.Millis), x.Credential), x.Actor), x.Agent)
	dst = append(wire.AppendString(dst, x.Fleet), x.Task[:]...)
	dst = wire.AppendUint(wire.AppendString(wire.AppendString(dst, x.Method), x.Path), uint64(x.Status))
	return wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, x.In), x.Out), x.Nano)
}

func readCall(r *wire.Reader) Call {
	x := Call{Millis: r.Int(), Credential: r.Str(), Actor: r.Str(), Agent: r.Str(), Fleet: r.Str()}
	r.Fixed(x.Task[:])
	x.Method, x.Path, x.Status = r.Str(), r.Str(), r.Uint32()
	x.In, x.Out, x.Nano = r.Uint(), r.Uint(), r.Uint()
	return x
}

// appendPriced encodes the fields that Format3 has.
func (x *Call) appendPriced(dst []byte) []byte {
	dst = append(wire.AppendString(x.append(dst), x.Model), x.Root[:]...)
	return wire.AppendBool(wire.AppendBool(wire.AppendString(dst, x.Ancestors), x.Estimated), x.Unpriced)
}

func readPricedCall(r *wire.Reader) Call {
	x := readCall(r)
	x.Model = r.Str()
	r.Fixed(x.Root[:])
	x.Ancestors, x.Estimated, x.Unpriced = r.Text(), r.Bool(), r.Bool()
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

func (x *callCount) key() string { return raftName(x.node) }
func (x *callCount) append(dst []byte) []byte {
	return wire.AppendUint(wire.AppendUint(dst, x.node), x.number)
}
func (x *callCount) read(r *wire.Reader)  { x.node, x.number = r.Uint(), r.Uint() }
func (x *callCount) hash(h uint64) uint64 { return wire.Mix(wire.Mix(h, x.node), x.number) }

func (c *Control) callsMade(x *CallsMade) shard.Outcome {
	return c.recordCalls(x.Node, x.Number, x.Calls, (*Call).detail)
}

// recordCalls writes the audit records and usage totals of a node's batch, unless it is a duplicate.
func (c *Control) recordCalls(node, number uint64, calls []Call, detail func(*Call) string) shard.Outcome {
	if len(calls) > MaxCalls {
		return invalidf("the batch has %d calls; the limit is %d", len(calls), MaxCalls)
	}
	switch last := c.callCounts.get(raftName(node)); {
	case last != nil && number <= last.number:
		return shard.Outcome{Replayed: true}
	case last == nil && c.node(node) == nil:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("there is no node with raft ID %016x", node)}
	}
	c.callCounts.put(&callCount{node, number})
	for i := range calls {
		k := &calls[i]
		c.record(shard.Record{Verb: shard.VerbCredentialUse, Task: k.Task, Fleet: wire.Cut(k.Fleet, wire.MaxNameBytes), Agent: wire.Cut(k.Agent, wire.MaxNameBytes), Actor: wire.Cut(k.Actor, wire.MaxNameBytes), StartedMillis: k.Millis,
			Detail: wire.Cut(detail(k), wire.MaxDetailBytes), Provenance: customerProvenance(wire.Cut(k.Customer, shard.MaxCustomerBytes))})
		c.spend(k)
		if k.Fleet == "" && k.Agent != "" { // a refused call may have no agent
			c.noteFleetless(k)
		}
	}
	return shard.Outcome{}
}

// Spend is one agent's daily usage of a credential for one task.
type Spend struct {
	Day        uint32 // days since 1970, UTC
	Credential string
	Agent      string
	Fleet      string
	Task       shard.TaskID // zero: the agent held no task
	Calls      uint64
	In, Out    uint64 // tokens
	Nano       uint64 // cost, in billionths of a currency unit
}

// MaxSpends is the number of usage totals kept before format 3. Those of the oldest day are evicted first.
// Format 3 keeps the remaining ones unchanged, and stores new costs as described in costs.go.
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
	if c.journal.Rules >= shard.Format3 {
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
	dst = wire.AppendString(wire.AppendString(wire.AppendString(wire.AppendUint(dst, uint64(s.Day)), s.Credential), s.Agent), s.Fleet)
	return wire.AppendUint(wire.AppendUint(wire.AppendUint(wire.AppendUint(append(dst, s.Task[:]...), s.Calls), s.In), s.Out), s.Nano)
}

func (s *Spend) read(r *wire.Reader) {
	s.Day, s.Credential, s.Agent, s.Fleet = r.Uint32(), r.Str(), r.Str(), r.Str()
	r.Fixed(s.Task[:])
	s.Calls, s.In, s.Out, s.Nano = r.Uint(), r.Uint(), r.Uint(), r.Uint()
}
