package main

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestOnFailureSessionNeedsNoRollback(t *testing.T) {
	s := api.TaskSpec{SessionID: "trip"}
	if err := (&termFlags{OnFailure: "session"}).terms(&s); err != nil || string(s.Rollback) != `{"on_failure":"session"}` {
		t.Errorf("the rollback is %q (%v), want only on_failure", s.Rollback, err)
	}
}
