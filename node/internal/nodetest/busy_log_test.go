//go:build integration

package nodetest_test

import (
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// noteInterval is longer than a commit takes, so that each note has a log entry of its own.
const noteInterval = 50 * time.Millisecond

// disturbBusyLog injects two faults that matter only while entries are in flight. The payments write too rarely for them.
func (s *simulation) disturbBusyLog(leader, follower *nodetest.Node) {
	s.checkpointBehindCommit(leader, follower)
	s.overwriteProposals(s.c.Leader(1))
}

// checkpointBehindCommit makes a follower begin a state checkpoint while it knows of commits that it has not applied.
// The store's checks then see it apply them.
func (s *simulation) checkpointBehindCommit(leader, follower *nodetest.Node) {
	var notes sync.WaitGroup
	defer notes.Wait()
	s.submitNotes(&notes, leader, "applied")
	follower.StallLog(time.Second)
	s.submitNotes(&notes, leader, "committed")
	store := follower.Router().Store
	status, _ := store.ShardStatus(1)
	if err := store.CheckpointAt(s.t.Context(), 1, status.Applied); err != nil {
		s.report("checkpoint", "%s cannot write a state checkpoint: %v", follower.ID, err)
	}
	s.pass(time.Second)
}

// overwriteProposals cuts the leader off only until it has a successor. Its proposals then still wait for their outcome
// when the successor's entries replace them. After a longer isolation, they have timed out.
func (s *simulation) overwriteProposals(leader *nodetest.Node) {
	var notes sync.WaitGroup
	defer notes.Wait()
	s.c.Partition(leader)
	s.submitNotes(&notes, leader, "overwritten")
	s.submitNotes(&notes, s.c.Leader(1, leader), "replacing")
	s.c.Heal()
}

// submitNotes starts a few submissions through a node, of tasks that no agent takes. Each must get its own task.
func (s *simulation) submitNotes(notes *sync.WaitGroup, via *nodetest.Node, name string) {
	cl := s.c.ClientOf(via)
	for i := range 4 {
		notes.Go(func() {
			action := fmt.Sprint(name, "-", i)
			verdict, err := cl.Submit(s.t.Context(), api.TaskSpec{Action: action, Target: "notes"})
			if err != nil {
				s.report("note", "%s was not submitted: %v", action, err)
				return
			}
			task, err := cl.Task(s.t.Context(), verdict.TaskID, 0)
			if err != nil || task.Action != action {
				s.report("note", "%s was acknowledged as task %s, which has the action %q: %v", action, verdict.TaskID, task.Action, err)
			}
		})
		s.pass(noteInterval)
	}
}
