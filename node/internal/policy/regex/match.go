package regex

import (
	"regexp/syntax"
	"strings"
	"unicode/utf8"
)

// Match reports whether s contains a match, and the steps that it took to find out. A step takes about 10 ns.
// If steps exceeds budget, the search was abandoned and matched is false.
func (re *Regexp) Match(s string, budget int) (matched bool, steps int) {
	m := matcher{text: s, budget: budget}
	matched = m.newRun(re.main).search(0, re.main.anchored)
	return matched && m.steps <= budget, m.steps
}

type matcher struct {
	text          string
	steps, budget int
	looks         map[*program]*run
}

// run simulates one program's automaton, in all of its states at once.
type run struct {
	*matcher
	p       *program
	visited []uint32 // by instruction: the last round that reached it
	round   uint32
	// todo has the instructions to follow at the current position, and waiting those that need a character.
	todo, waiting []uint32
	ends          []bool // of a lookbehind: the positions at which a match ends
}

// setupSteps is the fixed cost of a run.
const setupSteps = 16

func (m *matcher) newRun(p *program) *run {
	m.steps += setupSteps + len(p.Inst)/16
	return &run{matcher: m, p: p, visited: make([]uint32, len(p.Inst))}
}

// search reports whether a match starts at pos or, unless anchored, after it. If r.ends is set, it records
// the end of every match there instead.
func (r *run) search(pos int, anchored bool) bool {
	r.todo = r.todo[:0]
	for first := true; r.steps <= r.budget; first = false {
		if len(r.todo) == 0 && !anchored && r.p.prefix != "" {
			skip := strings.Index(r.text[pos:], r.p.prefix)
			if skip < 0 {
				r.steps += (len(r.text) - pos) / 16
				return false
			}
			pos, r.steps = pos+skip, r.steps+skip/16
		}
		if first || !anchored {
			r.todo = append(r.todo, uint32(r.p.Start))
		}
		if r.follow(pos) {
			if r.ends == nil {
				return true
			}
			r.ends[pos] = true
		}
		if pos == len(r.text) || anchored && len(r.waiting) == 0 {
			break
		}
		c, width := utf8.DecodeRuneInString(r.text[pos:])
		for _, pc := range r.waiting {
			if inst := &r.p.Inst[pc]; inst.MatchRune(c) {
				r.todo = append(r.todo, inst.Out)
			}
		}
		pos, r.steps = pos+width, r.steps+1
	}
	return false
}

// follow empties r.todo into r.waiting, through the instructions that consume no character. It reports
// whether it reached the end of the program.
func (r *run) follow(pos int) (matched bool) {
	r.round++
	r.waiting = r.waiting[:0]
	for len(r.todo) > 0 && r.steps <= r.budget {
		pc := r.todo[len(r.todo)-1]
		if r.todo = r.todo[:len(r.todo)-1]; r.visited[pc] == r.round {
			continue
		}
		r.visited[pc] = r.round
		r.steps++
		switch inst := &r.p.Inst[pc]; inst.Op {
		case syntax.InstMatch:
			matched = true
		case syntax.InstFail:
		case syntax.InstAlt, syntax.InstAltMatch:
			r.todo = append(r.todo, inst.Out, inst.Arg)
		case syntax.InstNop, syntax.InstCapture, syntax.InstEmptyWidth:
			if r.holds(inst, pos) {
				r.todo = append(r.todo, inst.Out)
			}
		default:
			r.waiting = append(r.waiting, pc)
		}
	}
	return matched
}

// holds evaluates an instruction that consumes no character.
func (r *run) holds(inst *syntax.Inst, pos int) bool {
	if inst.Op == syntax.InstEmptyWidth {
		before, after := rune(-1), rune(-1) // assertions depend only on ASCII characters
		if pos > 0 {
			before = rune(r.text[pos-1])
		}
		if pos < len(r.text) {
			after = rune(r.text[pos])
		}
		return inst.MatchEmptyWidth(before, after)
	}
	if inst.Op == syntax.InstCapture && inst.Arg%2 == 0 {
		if look := r.p.looks[int(inst.Arg/2)]; look != nil {
			return r.lookAround(look, pos) != look.negated
		}
	}
	return true
}

func (m *matcher) lookAround(p *program, pos int) bool {
	r := m.looks[p]
	if r == nil {
		if r = m.newRun(p); m.looks == nil {
			m.looks = map[*program]*run{}
		}
		if m.looks[p] = r; p.behind {
			m.steps += len(m.text)
			r.ends = make([]bool, len(m.text)+1)
			r.search(0, p.anchored)
		}
	}
	if m.steps += 2; p.behind {
		return r.ends[pos]
	}
	return r.search(pos, true)
}
