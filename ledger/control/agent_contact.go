package control

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// AgentContact stores when an absent agent was last heard of, so that the time survives a change of the control
// leader. It writes no audit record. Since format 6.
type AgentContact struct {
	ID     string
	Millis int64 // 0: the agent is back
}

func (c *Control) agentContact(x *AgentContact) shard.Outcome {
	a, ok := c.agents.value(x.ID)
	if !ok {
		return shard.Outcome{Code: shard.NotFound}
	}
	a.ContactMillis = x.Millis
	c.agents.put(&a)
	return shard.Outcome{}
}

// appendContact appends the optional field that precedes the revision in an agent's row. It starts with a zero byte,
// which no revision does.
func appendContact(dst []byte, millis int64) []byte {
	if millis == 0 {
		return dst
	}
	return wire.AppendInt(append(dst, 0), millis)
}

func readContact(r *wire.Reader) int64 {
	if r.Err != nil || len(r.Rest()) == 0 || r.Rest()[0] != 0 {
		return 0
	}
	r.U8()
	millis := r.Int()
	if millis == 0 {
		r.Fail("a contact at time 0 is not stored")
	}
	return millis
}
