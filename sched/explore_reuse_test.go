package sched

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
)

// Model of block reuse: two-slot nodes, two pushers and two takers, all with single handles.
// injState models runs.
const (
	reuseSlots  = 2
	reuseNodes  = 5
	reuseTakers = 2
	reuseTakes  = 2 // attempts per taker
)

// reuseEach is how many handles each pusher has.
var reuseEach = [...]uint8{1, 4}

// reuseBug selects bugs to inject into the model.
type reuseBug struct {
	ageless   bool // a stamp from an earlier generation is accepted
	early     bool // a block is freed when its last handle is claimed, not read
	forgiving bool // voided slots count as read
	rash      bool // a slow taker voids slots of a block that another node now uses
}

type reuseStamp struct{ life, full uint8 }

type reuseNode struct{ enq, at, read, life, block uint8 }

type reuseState struct {
	nodes            [reuseNodes]reuseNode
	made, head, tail uint8
	blocks           [reuseNodes]struct {
		lives   uint8
		free    bool
		stamps  [reuseSlots]reuseStamp
		handles [reuseSlots]uint8
	}
	came    [1 + 5]uint8
	pushers [len(reuseEach)]struct {
		pc, pushed, node, at uint8
		seen                 reuseStamp
	}
	takers [reuseTakers]reuseTaker
}

type reuseTaker struct {
	pc, tries, node, at uint8
	seen                reuseStamp
}

func (t *reuseTaker) rank() (r int) {
	for _, x := range [...]uint8{t.pc, t.tries, t.node, t.at, t.seen.life, t.seen.full} {
		r = r<<4 | int(x)
	}
	return r
}

// grow appends a node, reusing a free block if possible.
func (s *reuseState) grow() {
	i := 0
	for i < int(s.made) && !s.blocks[i].free {
		i++
	}
	b := &s.blocks[i]
	b.free = false
	b.lives++
	s.nodes[s.made] = reuseNode{life: b.lives, block: uint8(i)}
	s.made++
}

func (b reuseBug) step(s reuseState, p int) []reuseState {
	if p < len(reuseEach) {
		if s.pushers[p].pushed == reuseEach[p] {
			return nil
		}
		b.push(&s, p)
	} else if p -= len(reuseEach); s.takers[p].tries == reuseTakes {
		return nil
	} else {
		b.take(&s, p)
	}
	slices.SortFunc(s.takers[:], func(a, b reuseTaker) int { return cmp.Compare(a.rank(), b.rank()) }) // takers are interchangeable
	return []reuseState{s}
}

func (b reuseBug) push(s *reuseState, p int) {
	x := &s.pushers[p]
	n := &s.nodes[x.node]
	block := &s.blocks[n.block]
	switch x.pc {
	case 0:
		x.node, x.pc = s.tail, 1
	case 1:
		x.at, x.pc = n.enq, 2
		if n.enq = min(n.enq+1, reuseSlots); x.at == reuseSlots {
			x.pc = 5
		}
	case 2:
		block.handles[x.at], x.pc = uint8(p)+1+uint8(p)*x.pushed, 3
	case 3:
		if x.seen, x.pc = block.stamps[x.at], 4; x.seen.life == n.life {
			x.pc = 0 // voided: retry
		}
	case 4:
		if x.pc = 0; block.stamps[x.at] == x.seen {
			block.stamps[x.at] = reuseStamp{n.life, 1}
			x.pushed++
		}
	case 5:
		if x.pc = 6; x.node+1 == s.made {
			s.grow()
		}
	case 6:
		if x.pc = 0; s.tail == x.node {
			s.tail++
		}
	}
	if x.pc == 0 {
		x.node, x.at, x.seen = 0, 0, reuseStamp{}
	}
}

func (b reuseBug) take(s *reuseState, i int) {
	t := &s.takers[i]
	n := &s.nodes[t.node]
	block := &s.blocks[n.block]
	switch t.pc {
	case 0:
		t.node, t.pc = s.head, 1
	case 1:
		if t.at = n.at; t.at < reuseSlots {
			t.pc = 2
		} else if t.node+1 == s.made {
			t.pc = 7
		} else {
			if s.head == t.node {
				s.head++
			}
			t.node++
		}
	case 2:
		b.look(s, i)
	case 3: // claim
		if t.pc = 1; n.at == t.at {
			if n.at, t.pc = n.at+1, 4; b.early && n.at == reuseSlots {
				block.free = true
			}
		}
	case 4:
		s.came[block.handles[t.at]]++
		t.pc = 5
	case 5:
		t.pc = 7
		n.read++
		block.free = block.free || !b.early && n.read == reuseSlots
	case 6: // void a slot
		if t.pc = 1; block.stamps[t.at] == t.seen {
			block.stamps[t.at] = reuseStamp{life: n.life}
		}
	}
	if t.pc == 7 {
		t.pc, t.tries, t.node, t.at, t.seen = 0, t.tries+1, 0, 0, reuseStamp{}
	}
}

// look advances a taker according to its current stamp.
func (b reuseBug) look(s *reuseState, i int) {
	t := &s.takers[i]
	n := &s.nodes[t.node]
	block := &s.blocks[n.block]
	t.seen = block.stamps[t.at]
	mine := t.seen.life == n.life || b.ageless && t.seen.life > 0
	switch {
	case mine && t.seen.full > 0:
		t.pc = 3
	case mine:
		if t.pc = 1; n.at == t.at {
			if n.at++; b.forgiving {
				n.read++
				block.free = block.free || n.read == reuseSlots
			}
		}
	case t.seen.life > n.life && !b.rash:
		t.pc = 1
	case s.publishedAfter(t.node, t.at):
		t.pc = 6
	default:
		t.pc = 7
	}
}

func (s *reuseState) publishedAfter(node, at uint8) bool {
	for at++; node < s.made; node, at = node+1, 0 {
		n := &s.nodes[node]
		for ; at < n.enq; at++ {
			if s.blocks[n.block].stamps[at] == (reuseStamp{n.life, 1}) {
				return true
			}
		}
	}
	return false
}

// check drains the queue and verifies that every handle was taken once.
func (s reuseState) check() error {
	for _, n := range s.nodes[:s.made] {
		for at := n.at; at < reuseSlots; at++ {
			if b := &s.blocks[n.block]; b.stamps[at] == (reuseStamp{n.life, 1}) {
				s.came[b.handles[at]]++
			}
		}
	}
	for h, n := range s.came {
		if h == 0 && n > 0 || h > 0 && n != 1 {
			return fmt.Errorf("handle %d came out %d times: %+v", h, n, s)
		}
	}
	return nil
}

// TestReuseExhaustive explores every interleaving, without bugs and with each injected bug.
func TestReuseExhaustive(t *testing.T) {
	if testing.Short() {
		t.Skip("explores a large model")
	}
	var start reuseState
	start.grow()
	run := func(b reuseBug) (int, error) {
		return explore(start, len(reuseEach)+reuseTakers, b.step, reuseState.check)
	}
	states, err := run(reuseBug{})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d states", states)
	if states < 10_000 {
		t.Errorf("only %d states were explored", states)
	}
	for name, b := range map[string]reuseBug{
		"stamps without an age": {ageless: true}, "given back before it was read": {early: true},
		"given back while a pusher writes": {forgiving: true}, "another node's slot given up": {rash: true},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := run(b); err == nil {
				t.Error("not caught")
			} else {
				t.Log("caught:", err)
			}
		})
	}
}
