package raftstore

import (
	"bytes"
	"runtime/debug"
	"sync"
	"time"
)

const (
	backgroundLogInterval = 10 * time.Minute
	statisticsPause       = 5 * time.Second // replaced tables stay on disk meanwhile
)

// backgroundErrors keeps failing background work of Pebble from flooding the log, and delays the statistics collector,
// which retries an unreadable table at once. backoffScheduler delays the retries of compactions.
type backgroundErrors struct {
	log     func(error)
	closing <-chan struct{}

	mu     sync.Mutex
	logged time.Time
}

func (b *backgroundErrors) handle(err error) {
	b.mu.Lock()
	if time.Since(b.logged) >= backgroundLogInterval {
		b.logged = time.Now()
		b.log(err)
	}
	b.mu.Unlock()
	// Pebble cannot stop a running collector, and does not name the caller. The others hold the database's lock.
	if !bytes.Contains(debug.Stack(), []byte(".collectTableStats(")) {
		return
	}
	select {
	case <-b.closing:
	case <-time.After(statisticsPause):
	}
}
