package manual

import (
	"testing"

	"github.com/quorate/quorate/docs"
)

func TestQuestionsAboutShellJobsListTheirAnswerFirst(t *testing.T) {
	if testing.Short() {
		t.Skip("indexes the whole manual")
	}
	all := index(docs.Pages)
	for question, want := range map[string]string{
		"how do I get the output of a job": "scripts/read-a-commands-output",
		"keep my jobs after a reboot":      "tutorial-shell/survive-a-reboot",
		"use a second computer":            "tutorial-shell/add-a-second-machine",
	} {
		if got := listedTopics(all, question); len(got) == 0 || got[0] != want {
			t.Errorf("%q lists %s, want %s first", question, got, want)
		}
	}
}
