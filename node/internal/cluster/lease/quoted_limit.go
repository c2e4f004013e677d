package lease

import (
	"regexp"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
)

// quotedLimit matches the details of problem.BudgetSpent and problem.BudgetStranded.
var quotedLimit = regexp.MustCompile(`budget (\S+) is exhausted: the limit is \S+ (\w+ a \w+)`)

// QuotedLimit returns the exhausted limit that an error quotes. It is the fallback for a task without a recorded limit:
// the task was deferred before format 7, or its holder has passed on a rejection that no node could link to the task.
func QuotedLimit(message string) (task.SpentLimit, bool) {
	match := quotedLimit.FindStringSubmatch(message)
	for m := control.MeterCalls; match != nil && m <= control.LastMeter; m++ {
		if m.String() == match[2] {
			return task.SpentLimit{Budget: match[1], Meter: uint8(m)}, true
		}
	}
	return task.SpentLimit{}, false
}
