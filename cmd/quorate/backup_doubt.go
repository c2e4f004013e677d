package main

import "github.com/quorate/quorate/node/backup"

// printedDoubts limits the rows of the table of tasks in doubt.
const printedDoubts = 50

// printDoubts prints the tasks that a restore puts in doubt, and what happens to each.
func printDoubts(con console, d backup.Doubts) {
	say(con.out, "\nin doubt after a restore: %d\n", d.Total)
	if d.Total > 0 {
		printList(con.out, "TASK FLEET CAPABILITY STATE CONSEQUENCE", d.Tasks[:min(d.Total, printedDoubts)], func(x backup.Doubt) []string {
			return []string{x.TaskID, x.FleetID, x.Capability, x.State, x.Consequence()}
		})
	}
	if d.Total > printedDoubts {
		say(con.out, "and %d more; --json lists up to %d\n", d.Total-printedDoubts, backup.MaxDoubts)
	}
	say(con.out, "not listed: the effects that unfinished tasks will cause, which are in doubt too\n")
	if d.Error != "" {
		say(con.out, "warning: this list may be wrong: %s\n", d.Error)
	}
}
