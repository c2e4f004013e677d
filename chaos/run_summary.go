package chaos

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
)

// faultNames describes each kind of fault in the summary.
var faultNames = map[faultKind]string{
	killLeader:   "a leader is killed",
	killTwo:      "two nodes are killed",
	killAll:      "all nodes are killed",
	stopLeader:   "a leader is shut down",
	freezeLeader: "a leader is frozen",
	upgradeNode:  "a node is upgraded",
	staleCopy:    "a node starts from an older copy of its data",
	damageLog:    "the end of a log is damaged",
	powerCut:     "a node loses power",
	powerCutAll:  "all nodes lose power",
	flipBit:      "a bit of a file is flipped",
	truncateFile: "a file is truncated",
	partition:    "a leader is cut off from its peers",
	oneWay:       "a leader is cut off in one direction",
	unplugNode:   "a leader is cut off from peers and clients",
	rotateKey:    "the cluster key is rotated",
	replaceNode:  "a node is replaced",
	wrongClock:   "a node boots with a wrong clock",
	wrongClocks:  "all nodes boot with a wrong clock",
	fullDisk:     "a disk is full",
	thinLink:     "a node's links are throttled",
}

// printSummary prints the faults, the guarantees and the verdict. The verdict comes last, where a terminal shows it.
func (c RunConfig) printSummary(rep RunReport, passed bool) {
	if c.Verbose {
		printCounts(c.Out, rep)
	}
	printRules(c.Out, rep.Rules)
	printViolations(c.Out, rep.Violations)
	printFaults(c.Out, rep)
	printGuarantees(c.Out, rep)
	fmt.Fprintln(c.Out)
	for _, u := range rep.Spared {
		fmt.Fprintf(c.Out, "spared node, %s by quarter: %.0f\n", u.Resource, u.Quarters)
	}
	if rep.Dir != "" {
		fmt.Fprintln(c.Out, "data, logs and history.json are in", rep.Dir)
	}
	verdict := "PASS: every rule holds"
	switch {
	case len(rep.Violations) == 1:
		verdict = "FAIL: 1 violation"
	case len(rep.Violations) > 1:
		verdict = fmt.Sprintf("FAIL: %d violations", len(rep.Violations))
	case !passed:
		verdict = "FAIL: the run ended early, so its checks are incomplete"
	}
	fmt.Fprintf(c.Out, "%s (seed %d, %.0f s)\n", verdict, rep.Seed, rep.Seconds)
}

func newTable(out io.Writer, header string) *tabwriter.Writer {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\n%s\n", header)
	return table
}

func printFaults(out io.Writer, rep RunReport) {
	table := newTable(out, "FAULT\tINJECTED")
	defer table.Flush()
	for _, kind := range slices.Sorted(maps.Keys(rep.Faults)) {
		label := kind
		if name := faultNames[faultKind(kind)]; name != "" {
			label += ": " + name
		}
		fmt.Fprintf(table, "%s\t%d\n", label, rep.Faults[kind])
	}
	for _, kind := range slices.Sorted(maps.Keys(rep.Exercised)) {
		if name, ok := strings.CutPrefix(kind, paymentFaults); ok && rep.Exercised[kind] > 0 {
			fmt.Fprintf(table, "%s\t%d\n", name, rep.Exercised[kind])
		}
	}
	if rep.Deaths > 0 {
		fmt.Fprintf(table, "agents that crashed during an action\t%d\n", rep.Deaths)
	}
}

// rulesPerLine keeps the table of rules within a terminal's width.
const rulesPerLine = 5

// printRules lists how often each rule was checked, grouped by checker.
func printRules(out io.Writer, rules map[string]int) {
	if len(rules) == 0 {
		return
	}
	byChecker := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		checker, rule, _ := strings.Cut(name, "/")
		byChecker[checker] = append(byChecker[checker], fmt.Sprint(rule, " ", rules[name]))
	}
	table := newTable(out, "CHECKER\tCHECKS BY RULE")
	defer table.Flush()
	for _, checker := range slices.Sorted(maps.Keys(byChecker)) {
		for line := range slices.Chunk(byChecker[checker], rulesPerLine) {
			fmt.Fprintf(table, "%s\t%s\n", checker, strings.Join(line, ", "))
		}
	}
}

// printGuarantees lists the guarantees that were checked or violated.
func printGuarantees(out io.Writer, rep RunReport) {
	violations := map[string]int{}
	for name := range rep.Checks {
		violations[name] = 0
	}
	for _, v := range rep.Violations {
		violations[cmp.Or(v.Guarantee, "rule "+v.Rule)]++
	}
	table := newTable(out, "GUARANTEE\tCHECKED\tVIOLATED")
	defer table.Flush()
	for _, name := range slices.Sorted(maps.Keys(violations)) {
		checked := "-"
		if n := rep.Checks[name]; n > 0 {
			checked = fmt.Sprint(n)
		}
		fmt.Fprintf(table, "%s\t%s\t%d\n", name, checked, violations[name])
	}
}

func printCounts(out io.Writer, rep RunReport) {
	fmt.Fprintf(out, "\n%d tasks, %d submissions acknowledged (%d retried after an unknown outcome), %d leases, %d handoffs, %d completions, %d stale epochs rejected\n",
		rep.Tasks, rep.Submitted, rep.Unknown, rep.Grants, rep.Handoffs, rep.Completed, rep.Stale)
	fmt.Fprintf(out, "external effects: %d, %d undone; %d agent crashes during actions, %d actions in doubt\n", rep.Effects, rep.Undone, rep.Deaths, rep.Doubts)
	fmt.Fprintf(out, "reservations: %d exclusive holds checked\n", rep.Stays)
	fmt.Fprintf(out, "affinity: %d lane hits, %d lane steals\n", rep.LaneHits, rep.LaneSteals)
	fmt.Fprintf(out, "ledger: %d records on each node\n", rep.Records)
	printExercised(out, rep.Exercised)
}

// printExercised prints the count of each kind of work. Kinds named GROUP/NAME share one line per group.
func printExercised(out io.Writer, counts map[string]int) {
	groups := map[string][]string{}
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		group, name, _ := strings.Cut(kind, "/")
		groups[group] = append(groups[group], strings.TrimSpace(fmt.Sprint(counts[kind], " ", name)))
	}
	if len(groups) > 0 {
		fmt.Fprintln(out, "exercised:")
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(out, "  %-31s %s\n", group, strings.Join(groups[group], ", "))
	}
}

// printViolations prints examples of every violated rule, so that a frequent
// violation cannot hide a rare one.
func printViolations(out io.Writer, all []Violation) {
	groups := map[string][]Violation{}
	for _, v := range all {
		heading := fmt.Sprintf("%q, rule %s", v.Guarantee, v.Rule)
		groups[heading] = append(groups[heading], v)
	}
	for _, heading := range slices.Sorted(maps.Keys(groups)) {
		list := groups[heading]
		shown := min(len(list), maxPrintedPerRule)
		fmt.Fprintf(out, "\nviolations of %s: %d\n", heading, len(list))
		for i := range shown {
			fmt.Fprintf(out, "VIOLATION %s\n", list[i*len(list)/shown])
		}
		if shown < len(list) {
			fmt.Fprintf(out, "… and %d more; --json lists all\n", len(list)-shown)
		}
	}
}
