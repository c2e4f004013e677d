package streaming

import "sync"

// maxIdleWorkers limits the goroutines that wait for the next request of any stream.
const maxIdleWorkers = 256

// workers runs the requests of all streams on reused goroutines. A new goroutine for each request would have
// to grow its stack several times. Idle goroutines exit when the last stream closes.
type workers struct {
	sync.Mutex
	streams int
	idle    []chan func()   // the most recently used last; each has capacity 1
	running *sync.WaitGroup // the goroutines started since there were last no streams
}

// open registers a stream. The stream must wait for its requests before it calls close.
func (p *workers) open() {
	p.Lock()
	defer p.Unlock()
	if p.streams++; p.streams == 1 {
		p.running = new(sync.WaitGroup)
	}
}

// close undoes open. For the last stream, it stops the goroutines and waits for them.
func (p *workers) close() {
	p.Lock()
	if p.streams--; p.streams > 0 {
		p.Unlock()
		return
	}
	idle, running := p.idle, p.running
	p.idle, p.running = nil, nil
	p.Unlock()
	for _, next := range idle {
		close(next)
	}
	running.Wait()
}

// run calls fn on another goroutine. It never waits for one to become idle. fn must not panic.
func (p *workers) run(fn func()) {
	p.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		next := p.idle[last]
		p.idle = p.idle[:last]
		p.Unlock()
		next <- fn
		return
	}
	running := p.running
	p.Unlock()
	running.Go(func() { p.work(running, fn) })
}

// work calls fn and then further functions, until it is no longer needed.
func (p *workers) work(running *sync.WaitGroup, fn func()) {
	next := make(chan func(), 1)
	for ; fn != nil; fn = <-next {
		fn()
		p.Lock()
		needed := p.running == running && len(p.idle) < maxIdleWorkers
		if needed {
			p.idle = append(p.idle, next)
		}
		p.Unlock()
		if !needed {
			return
		}
	}
}
