package main

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/eval"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

func TestBackupWarningFollowsTheCode(t *testing.T) {
	for name, c := range map[string]struct {
		check api.DoctorCheck
		want  bool
	}{
		"reworded":      {api.DoctorCheck{Code: api.CheckCodeBackupOmitsPayloads, Detail: "some inputs are missing"}, true},
		"older node":    {api.DoctorCheck{Detail: "it omits damaged payloads, so keep an earlier backup"}, true},
		"other finding": {api.DoctorCheck{Code: "newer", Detail: "a file called omits damaged payloads"}, false},
		"healthy":       {api.DoctorCheck{Detail: "the last backup is 1s old"}, false},
	} {
		if got := reportsOmittedPayloads(c.check); got != c.want {
			t.Errorf("%s: warns: %t, want %t", name, got, c.want)
		}
	}
}

func TestSenderAdoptsTheCallerOfARefusal(t *testing.T) {
	for name, c := range map[string]struct {
		refusal api.Error
		want    string
	}{
		"reworded":    {api.Error{Code: "agent_not_yours", Caller: "ci", Detail: "that is not your name"}, "ci"},
		"older node":  {api.Error{Code: "agent_not_yours", Detail: fmt.Sprintf("ci may not act as agent %q", logins.User())}, "ci"},
		"other error": {api.Error{Code: "role_missing", Caller: "ci"}, ""},
	} {
		var sender correspondent
		adopted := sender.adoptTokenName(&c.refusal)
		if sender.By != c.want || adopted != (c.want != "") {
			t.Errorf("%s: the sender is %q (adopted: %t), want %q", name, sender.By, adopted, c.want)
		}
	}
}

func TestWrongLinesIgnoreTheWordsOfAReason(t *testing.T) {
	got := wrongLines([]eval.Outcome{
		{Case: 1, Result: []byte("3"), Expect: []byte("4"), Reason: "it is not 4", Unequal: true},
		{Case: 2, Result: []byte("3"), Expect: []byte("4"), Reason: "it does not equal 4"},
	})
	want := []string{"task 1: 3, want 4", "task 2: 3: it does not equal 4"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
