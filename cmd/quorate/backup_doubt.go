package main

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/backup"
)

// printedDoubts limits the rows of the table of tasks in doubt.
const printedDoubts = 50

// printDoubts prints the tasks that a restore puts in doubt, and what happens to each.
func printDoubts(con console, d backup.Doubts) {
	say(con.out, "\nin doubt after a restore: %d\n", d.Total)
	if d.Total > 0 {
		printList(con.out, "TASK FLEET CAPABILITY STATE CONSEQUENCE", d.Tasks[:min(d.Total, printedDoubts)], func(x backup.Doubt) []string {
			return []string{x.TaskID, x.FleetID, x.Capability, x.State, map[string]string{
				ledger.DoubtOpenEffect:     "may have run; verified before it runs",
				ledger.DoubtEndedEffect:    "may have been retried; verified before a retry",
				ledger.DoubtLostChild:      "repeats the step of its lost child " + x.Missing,
				ledger.DoubtLostDependency: "fails without its lost dependency " + x.Missing,
			}[x.Reason]}
		})
	}
	if d.Total > printedDoubts {
		say(con.out, "and %d more; --json lists up to %d\n", d.Total-printedDoubts, backup.MaxDoubts)
	}
	if d.Error != "" {
		say(con.out, "warning: this list may be wrong: %s\n", d.Error)
	}
}
