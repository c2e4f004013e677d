package agents

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Revocations queued for a slow reader are bounded. On overflow the session ends with an error.
func TestSlowReaderOfRevocations(t *testing.T) {
	s := newSessions(time.Now)
	x := s.open("w", 1)
	for i := range sessionQueue {
		x.revoke(api.SessionEvent{Type: "revoked", TaskID: fmt.Sprint(i)})
	}
	next := 0
	for range 3 {
		<-x.notify // signalled while more are queued
		list, err := x.takeEvents(100)
		if err != nil || len(list) != 100 || list[0].TaskID != fmt.Sprint(next) {
			t.Fatalf("%d events from %v, %v", len(list), list[0], err)
		}
		next += len(list)
	}
	for range 301 {
		x.revoke(api.SessionEvent{Type: "revoked"})
	}
	<-x.notify
	if list, err := x.takeEvents(100); err == nil || problem.From(err).Code != "slow_reader" || problem.From(err).Layer != 2 || len(list) > 0 {
		t.Errorf("one over: %d events, %v", len(list), err)
	}
}

func TestSilentSessionsTakeTurnsInLivenessReports(t *testing.T) {
	const agents, turns = 10_000, 10
	s := newSessions(time.Now)
	s.open("own-interval", 1).everyTick = true
	s.open("other", 1)
	if ids := s.Due(turns, false); len(ids) != 2 {
		t.Errorf("reported %q of two sessions, want both", ids)
	}
	for i := range agents {
		s.open(fmt.Sprint(i), 1)
	}
	reports := map[string]int{}
	for range turns {
		ids := s.Due(turns, false)
		if len(ids) > agents/turns+2 {
			t.Errorf("one tick reported %d of %d sessions", len(ids), agents)
		}
		for _, id := range ids {
			reports[id]++
		}
	}
	if len(reports) != agents+2 || reports["own-interval"] != turns {
		t.Errorf("%d ticks reported %d sessions, and the one with its own interval %d times", turns, len(reports), reports["own-interval"])
	}
}
