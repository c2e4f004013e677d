package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Opinion is an agent's rating of another agent, or its claims about itself. The cluster stores it
// as reported and does not verify it.
type Opinion struct {
	About, From string
	Rating      uint32 // rating of another agent, in hundredths: 100 to 500
	Claims      []byte // the agent's claims about itself, as JSON
	Millis      int64
}

// AgentOpinion records an [Opinion], replacing the previous one from the same agent.
type AgentOpinion struct {
	About, From string
	Rating      uint32
	Claims      []byte
	By          string
}

// Rating limits.
const (
	MaxOpinions    = 64 // per rated agent; a new rating evicts the oldest
	MaxClaimsBytes = 1 << 10
	minRating      = 100
	maxRating      = 500
)

// Opinions returns the ratings and claims about an agent, sorted by author.
func (c *Control) Opinions(about string) []Opinion {
	x, _ := c.opinions.value(about)
	return x.list
}

func (c *Control) agentOpinion(x *AgentOpinion) shard.Outcome {
	own := x.About == x.From
	switch {
	case x.About == "" || x.From == "" || max(len(x.About), len(x.From), len(x.By)) > wire.MaxNameBytes || len(x.Claims) > MaxClaimsBytes:
		return invalidf("both agent IDs are required; names must not exceed %d bytes, and claims %d bytes", wire.MaxNameBytes, MaxClaimsBytes)
	case own && (x.Rating != 0 || len(x.Claims) == 0), !own && (x.Rating < minRating || x.Rating > maxRating || len(x.Claims) > 0):
		return invalid("an agent may either make claims about itself or rate another agent from 1 to 5")
	}
	if c.agents.get(x.About) == nil {
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("agent %s is not registered", x.About)}
	}
	list := slices.Clone(c.Opinions(x.About)) // readers may hold the old slice
	at := func(from string) (int, bool) {
		return slices.BinarySearchFunc(list, from, func(o Opinion, from string) int { return strings.Compare(o.From, from) })
	}
	i, known := at(x.From)
	if !known && len(list) == MaxOpinions {
		oldest := 0
		for k := range list {
			if list[k].Millis < list[oldest].Millis {
				oldest = k
			}
		}
		list = slices.Delete(list, oldest, oldest+1)
		i, _ = at(x.From)
	}
	o := Opinion{x.About, x.From, x.Rating, x.Claims, c.now}
	if known {
		list[i] = o
	} else {
		list = slices.Insert(list, i, o)
	}
	c.opinions.put(&ratings{x.About, list})
	detail := "claims of itself"
	if !own {
		detail = fmt.Sprintf("%s rates it %d.%02d", x.From, x.Rating/100, x.Rating%100)
	}
	c.record(shard.Record{Verb: shard.VerbAgentOpinion, Agent: x.About, Actor: x.By, RequestDigest: wire.Digest(x.Claims), Detail: c.journal.RecordText(detail)})
	return shard.Outcome{}
}

// ratings holds the opinions about one agent, sorted by author.
type ratings struct {
	about string
	list  []Opinion
}

func (x *ratings) key() string { return x.about }

func (x *ratings) append(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendString(dst, x.about), uint64(len(x.list)))
	for _, o := range x.list {
		dst = wire.AppendInt(wire.AppendBytes(wire.AppendUint(wire.AppendString(dst, o.From), uint64(o.Rating)), o.Claims), o.Millis)
	}
	return dst
}

func (x *ratings) read(r *wire.Reader) {
	x.about = r.Str()
	for range r.Count(4) {
		x.list = append(x.list, Opinion{x.about, r.Str(), r.Uint32(), r.Bytes(), r.Int()})
	}
}
