package execagent

import "sync"

// guardPool reuses guards, because starting a shell costs as much as a short command. It holds at most one guard
// for each concurrent command. A nil pool keeps none.
type guardPool struct {
	mu     sync.Mutex // guards the fields below
	idle   []*guard
	closed bool
}

// get returns a running guard that watches nothing.
func (p *guardPool) get() (*guard, error) {
	for g := p.pop(); g != nil; g = p.pop() {
		if g.release() == nil { // fails if the guard was killed while it was idle
			return g, nil
		}
		g.end()
	}
	return newGuard()
}

func (p *guardPool) pop() *guard {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	g := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return g
}

// put keeps or ends a guard whose command has ended. A guard that has started a timer is ended with its timers, so
// that none can outlive its command.
func (p *guardPool) put(g *guard) {
	reusable := p != nil && g != nil && !g.hasTimer()
	if !reusable || g.release() != nil || !p.push(g) {
		g.end()
	}
}

func (p *guardPool) push(g *guard) (kept bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.idle = append(p.idle, g)
	}
	return !p.closed
}

// close ends the idle guards, and makes put end the others.
func (p *guardPool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for g := p.pop(); g != nil; g = p.pop() {
		g.end()
	}
}
