package agenttest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
)

// histories lists the events of each task in the generated audit log. The last three break the
// approval rule.
var histories = [][]string{
	{"submit %s by ann", "approve %s by bob", "complete %s by w1"},
	{"submit %s by bob", "approve %s by ann", "complete %s by w2"},
	{"submit %s by cid", "approve %s by bob", "complete %s by w1"},
	{"submit %s by ann", "approve %s by cid", "complete %s by w3"},
	{"submit %s by cid", "complete %s by w2"},
	{"submit %s by bob", "complete %s by w1", "approve %s by ann"},
	{"submit %s by ann", "approve %s by ann", "complete %s by w3"},
}

const (
	badHistories = 3
	lostRecords  = 2
)

// auditor returns the auditor test, with a randomly generated log.
func auditor() role {
	items, gaps := auditLog()
	return role{items: items, checkResult: finding{want: gaps, need: len(gaps)}.checkResult,
		words: `The input's items are an audit log. Its records are numbered without a gap. Each task is approved before it is completed, by somebody else than who submitted it. ` +
			`Answer with a JSON object: "lines" is a list of strings, the number of each record that is missing and the ID of each task that breaks the rule, and nothing else.`}
}

// auditLog interleaves the histories and skips some record numbers. It returns the log and the
// expected findings.
func auditLog() (items, gaps []string) {
	left := slices.Clone(histories)
	names := rand.Perm(len(left))
	for i := len(left) - badHistories; i < len(left); i++ {
		gaps = append(gaps, "t"+strconv.Itoa(names[i]+1))
	}
	var events []string
	for {
		var open []int
		for i := range left {
			if len(left[i]) > 0 {
				open = append(open, i)
			}
		}
		if len(open) == 0 {
			break
		}
		i := open[rand.IntN(len(open))]
		events = append(events, fmt.Sprintf(left[i][0], "t"+strconv.Itoa(names[i]+1)))
		left[i] = left[i][1:]
	}
	number := 100 + rand.IntN(800)
	lost := rand.Perm(len(events) - 1)[:lostRecords] // never after the last record, where a gap would be invisible
	for i, event := range events {
		items = append(items, fmt.Sprintf("%d %s", number, event))
		if number++; slices.Contains(lost, i) {
			gaps = append(gaps, strconv.Itoa(number))
			number++
		}
	}
	return items, gaps
}
