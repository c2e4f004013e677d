package dispatch

// The binary messages of dispatch. Numbers are uvarints, and strings have a uvarint length.
//
//	NotifyCredit   ID, kind; unless it is a recall: max, band with flags, success, load, trust, agent, names...
//	NotifyGrants   ledger time; for each credit: ID, tasks left in its queue, their oldest ready time, grants

import (
	"encoding/binary"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

// creditKind says how a leader may use a credit.
type creditKind uint64

const (
	creditRecall   creditKind = iota // asks for the response to an earlier credit now
	creditAny                        // for the best tasks that are queued; names are the agent's capabilities
	creditStanding                   // likewise, but the leader keeps it until there is a task
	creditFront                      // for one queue; names are its capability and its fleet
)

// creditTerms holds the numbers in a credit.
type creditTerms struct {
	id    uint64
	kind  creditKind
	max   int
	queue sched.Source     // for creditFront; its capability and fleet are sent as names
	rank  lease.RankInputs // for creditStanding
}

const rankScale = 1e6

// Flags beside a credit's band. Older releases announce no queue for which they would be set.
const (
	flagStarted = 1 << (2 + iota)
	flagLane
)

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, x := range numbers {
		b = binary.AppendUvarint(b, x)
	}
	return b
}

func (t *creditTerms) append(b []byte, agent string, names []string) []byte {
	b = appendNumbers(b, t.id, uint64(t.kind))
	if t.kind == creditRecall {
		return b
	}
	band := uint64(t.queue.Band)
	if t.queue.Started {
		band |= flagStarted
	}
	if t.queue.Lane {
		band |= flagLane
	}
	b = appendNumbers(b, uint64(t.max), band, uint64(t.rank.Success*rankScale), uint64(t.rank.Load*rankScale), uint64(t.rank.Trust*rankScale))
	b = appendString(b, agent)
	for _, name := range names {
		b = appendString(b, name)
	}
	return b
}

// read decodes a credit. The names stay encoded, so that the caller can cache the result of readNames.
func (t *creditTerms) read(b []byte) (agent, names []byte, ok bool) {
	r := route.NewReader(b)
	*t = creditTerms{id: r.Uvarint(), kind: creditKind(r.Uvarint())}
	if t.kind == creditRecall {
		return nil, nil, !r.Bad()
	}
	t.max = int(min(r.Uvarint(), lease.MaxLeases))
	band := r.Uvarint()
	t.queue.Band = sched.Band(band % flagStarted)
	t.queue.Started = band&flagStarted != 0
	t.queue.Lane = band&flagLane != 0
	t.rank.Success = float64(r.Uvarint()) / rankScale
	t.rank.Load = float64(r.Uvarint()) / rankScale
	t.rank.Trust = float64(r.Uvarint()) / rankScale
	agent = r.Bytes()
	return agent, r.Rest(), !r.Bad() && t.kind <= creditFront && t.max > 0 && len(agent) > 0
}

// readNames decodes a sequence of strings. It returns nil for malformed input.
func readNames(b []byte) (names []string) {
	r := route.NewReader(b)
	for len(r.Rest()) > 0 {
		names = append(names, string(r.Bytes()))
	}
	if r.Bad() {
		return nil
	}
	return names
}
