package control

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Pitfalls are stored in the control shard, because they rarely change and every node reads them
// locally for each lease.

// Pitfall limits.
const (
	MaxPitfalls        = 1 << 12 // per cluster
	MaxPitfallTool     = 128     // bytes
	MaxPitfallText     = 1 << 10 // bytes per error or fix
	maxPitfallBytes    = 4 << 20 // total; without this cap, pitfalls could take 17 MB per node
	maxPitfallFixes    = 3       // per pitfall
	pitfallFixed       = 256     // approximate bytes per pitfall, excluding text
	pitfallDedupMillis = 10 * 60 * 1000
	pitfallBonusMillis = 7 * 24 * 3600 * 1000 // eviction bonus for each doubling of the report count
)

// Pitfall is a known problem with a tool, and its fixes. All text is supplied by agents.
type Pitfall struct {
	ID         uint64 // derived from fleet, tool and error by the receiving node
	Fleet      string
	Tool       string
	Error      string
	Capability string // action:target of the affected task; empty: unknown
	By         string // first reporter
	Millis     int64
	Reports    uint64
	LastBy     string
	LastMillis int64
	Fixes      []Fix // most reported first
}

// Fix is a reported solution to a pitfall.
type Fix struct {
	Text    string
	By      string
	Reports uint64
}

// PitfallReport creates a pitfall or increments its report count.
//
//codec:text Fleet Tool Error Fix Capability Agent Session
type PitfallReport struct {
	ID         uint64 // ID of a similar existing pitfall, or a new ID
	Fleet      string
	Tool       string
	Error      string
	Fix        string
	Capability string
	Agent      string
	Session    string
}

// PitfallRemove deletes a pitfall.
//
//codec:text Fleet By Reason
type PitfallRemove struct {
	ID     uint64
	Fleet  string
	By     string
	Reason string
}

// Pitfalls returns all pitfalls, sorted by fleet. Callers must not modify them.
func (c *Control) Pitfalls() []*Pitfall { return slices.Clone(c.pitfalls.rows) }

// Pitfall returns a fleet's pitfall by ID.
func (c *Control) Pitfall(fleet string, id uint64) (Pitfall, bool) {
	return c.pitfalls.value(pitfallKey(fleet, id))
}

func pitfallKey(fleet string, id uint64) string { return raftName(id) + fleet }

func (p *Pitfall) key() string { return pitfallKey(p.Fleet, p.ID) }

// comparePitfallKeys orders by fleet and then by ID, although a key starts with the ID.
func comparePitfallKeys(a, b string) int {
	return cmp.Or(cmp.Compare(a[8:], b[8:]), cmp.Compare(a[:8], b[:8]))
}

func (p *Pitfall) size() int {
	n := pitfallFixed + len(p.Fleet) + len(p.Tool) + len(p.Error) + len(p.Capability) + len(p.By) + len(p.LastBy)
	for i := range p.Fixes {
		n += len(p.Fixes[i].Text) + len(p.Fixes[i].By)
	}
	return n
}

// evictionScore returns the pitfall's eviction score. The lowest score is evicted first.
func (p *Pitfall) evictionScore() int64 {
	return p.LastMillis + int64(bits.Len64(p.Reports))*pitfallBonusMillis
}

func (c *Control) recordPitfall(p *Pitfall, verb, by, detail string) {
	c.record(shard.Record{Verb: verb, Fleet: p.Fleet, Agent: p.LastBy, Actor: by, Capability: p.Capability, Detail: wire.Cut(c.journal.RecordText(detail), wire.MaxDetailBytes)})
}

func (x *PitfallReport) validate() string {
	switch {
	case x.Fleet == "" || x.Tool == "" || x.Error == "" || x.Agent == "":
		return "a pitfall requires a fleet, a tool, an error and the reporting agent"
	case len(x.Tool) > MaxPitfallTool || max(len(x.Error), len(x.Fix)) > MaxPitfallText:
		return fmt.Sprintf("the tool must not exceed %d bytes, and the error and the fix must not exceed %d bytes each", MaxPitfallTool, MaxPitfallText)
	case max(len(x.Fleet), len(x.Agent), len(x.Session), len(x.Capability)) > wire.MaxNameBytes:
		return fmt.Sprintf("the fleet, agent, session or capability exceeds %d bytes", wire.MaxNameBytes)
	}
	return ""
}

func (c *Control) pitfallReport(x *PitfallReport) shard.Outcome {
	if detail := x.validate(); detail != "" {
		return invalid(detail)
	}
	old := c.pitfalls.get(pitfallKey(x.Fleet, x.ID))
	p := &Pitfall{ID: x.ID, Fleet: x.Fleet, Tool: x.Tool, Error: x.Error, Capability: x.Capability, By: x.Agent, Millis: c.now}
	if old != nil {
		if old.LastBy == x.Agent && c.now-old.LastMillis < pitfallDedupMillis && (x.Fix == "" || old.fixIndex(x.Fix) >= 0) {
			return shard.Outcome{Replayed: true} // a retry, or an agent stuck in a loop
		}
		*p = *old
		p.Fixes = slices.Clone(old.Fixes)
	}
	p.Reports, p.LastBy, p.LastMillis = p.Reports+1, x.Agent, c.now
	if p.Capability == "" {
		p.Capability = x.Capability
	}
	p.countFix(x.Fix, x.Agent)
	if i, known := c.pitfalls.search(p.key()); known { // so that it cannot be evicted; put marks the row
		c.pitfallBytes -= old.size()
		c.pitfalls.rows = slices.Delete(c.pitfalls.rows, i, i+1)
	}
	c.evictPitfalls(p.size())
	c.pitfalls.put(p)
	c.pitfallBytes += p.size()
	c.recordPitfall(p, shard.VerbPitfall, "", x.Tool+": "+x.Error)
	return shard.Outcome{}
}

func (p *Pitfall) fixIndex(text string) int {
	return slices.IndexFunc(p.Fixes, func(f Fix) bool { return f.Text == text })
}

// countFix counts a report of a fix. If the list is full, a new fix replaces the least reported one.
func (p *Pitfall) countFix(text, by string) {
	if text == "" {
		return
	}
	i := p.fixIndex(text)
	if i < 0 {
		if len(p.Fixes) == maxPitfallFixes {
			p.Fixes = p.Fixes[:maxPitfallFixes-1]
		}
		i = len(p.Fixes)
		p.Fixes = append(p.Fixes, Fix{Text: text, By: by})
	}
	p.Fixes[i].Reports++
	slices.SortStableFunc(p.Fixes, func(a, b Fix) int { return cmp.Compare(b.Reports, a.Reports) })
}

// evictPitfalls evicts pitfalls until one of the given size fits. It evicts the lowest-scoring
// pitfall of the fleet that uses the most space.
func (c *Control) evictPitfalls(size int) {
	for c.pitfalls.full() || c.pitfallBytes+size > maxPitfallBytes {
		all, least, most := c.pitfalls.rows, 0, 0
		for i := 0; i < len(all); { // one fleet per iteration
			low, sum, k := i, 0, i
			for ; k < len(all) && all[k].Fleet == all[i].Fleet; k++ {
				if sum += all[k].size(); all[k].evictionScore() < all[low].evictionScore() {
					low = k
				}
			}
			if i = k; sum > most {
				least, most = low, sum
			}
		}
		c.dropPitfall(all[least], "", "no room")
	}
}

func (c *Control) dropPitfall(p *Pitfall, by, why string) {
	c.pitfalls.remove(p.key())
	c.pitfallBytes -= p.size()
	c.recordPitfall(p, shard.VerbPitfallRemove, by, why)
}

func (c *Control) pitfallRemove(x *PitfallRemove) shard.Outcome {
	old := c.pitfalls.get(pitfallKey(x.Fleet, x.ID))
	switch {
	case max(len(x.By), len(x.Reason)) > wire.MaxNameBytes:
		return invalidf("the caller name or the reason exceeds %d bytes", wire.MaxNameBytes)
	case old == nil:
		return shard.Outcome{Code: shard.NotFound, Detail: "there is no such pitfall"}
	}
	c.dropPitfall(old, x.By, x.Reason)
	return shard.Outcome{}
}

func (p *Pitfall) append(dst []byte) []byte {
	dst = wire.AppendUint(dst, p.ID)
	for _, s := range [...]string{p.Fleet, p.Tool, p.Error, p.Capability, p.By, p.LastBy} {
		dst = wire.AppendString(dst, s)
	}
	dst = wire.AppendInt(wire.AppendInt(wire.AppendUint(dst, p.Reports), p.Millis), p.LastMillis)
	dst = wire.AppendUint(dst, uint64(len(p.Fixes)))
	for i := range p.Fixes {
		f := &p.Fixes[i]
		dst = wire.AppendUint(wire.AppendString(wire.AppendString(dst, f.Text), f.By), f.Reports)
	}
	return dst
}

func (p *Pitfall) read(r *wire.Reader) {
	p.ID = r.Uint()
	for _, s := range [...]*string{&p.Fleet, &p.Tool, &p.Error, &p.Capability, &p.By, &p.LastBy} {
		*s = r.Text()
	}
	p.Reports, p.Millis, p.LastMillis = r.Uint(), r.Int(), r.Int()
	for range r.Count(3) {
		p.Fixes = append(p.Fixes, Fix{r.Text(), r.Text(), r.Uint()})
	}
}
