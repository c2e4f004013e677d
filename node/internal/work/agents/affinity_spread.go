package agents

import (
	"math/rand/v2"
	"sync"

	"github.com/quorate/quorate/node/internal/work/lease"
	"github.com/quorate/quorate/sched"
)

// The usual ranking favors agents on the shard leader and agents with a record, so they would collect most keys and
// their tasks would wait for each other. A task with a new key is therefore offered first to the agent that has gone
// longest without serving a key, out of a random sample. It does not wait for that agent.
const (
	spreadChoices = 16  // capable agents to compare
	spreadScan    = 512 // maximum agents to examine
)

// lastServed records when each agent last served an affinity key, as far as this node knows.
type lastServed struct {
	mu sync.Mutex
	at map[string]int64 // ms
}

func (l *lastServed) note(agent string, nowMillis int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.at == nil || len(l.at) >= lease.MaxAgents { // most entries are for departed agents
		l.at = map[string]int64{}
	}
	l.at[agent] = nowMillis
}

func (l *lastServed) of(agent string) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.at[agent]
}

// longestIdle returns the agent to offer a task with a new key to, or "".
func (n *Agents) longestIdle(class string) (best string) {
	c := n.Ranker.Current.Load()
	if c == nil || len(c.cards) == 0 || sched.Unguarded(class) != class { // restricted tasks are only pulled by eligible agents
		return ""
	}
	of, oldest, compared := c.ranking(class, n.Ranker.weights), int64(0), 0
	from := rand.N(len(c.cards))
	for i := 0; i < min(len(c.cards), spreadScan) && compared < spreadChoices; i++ {
		card := &c.cards[(from+i)%len(c.cards)]
		if _, able := c.able(of, card.agent); !able || card.attempts > 2*card.completed+1 { // an agent that mostly fails is always idle
			continue
		}
		compared++
		if at := n.keys.served.of(card.agent); best == "" || at < oldest {
			best, oldest = card.agent, at
		}
	}
	if best != "" {
		n.keys.served.note(best, n.NowMillis())
	}
	return best
}
