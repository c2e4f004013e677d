package console

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
)

// scriptedRecord matches the verb and the detail of a record in a golden script of package task.
var scriptedRecord = regexp.MustCompile(`(?m)^record \d+ at \d+: (\w+) .*? detail=("(?:[^"\\]|\\.)*")`)

// The scripts hold the records that the ledger really writes, so a pattern that drifts from its writer stops matching.
func TestWordingsMatchTheLedgersRecords(t *testing.T) {
	scripts, err := filepath.Glob("../../../../ledger/task/testdata/tasks/*")
	if err != nil {
		t.Fatal(err)
	}
	used := map[string]bool{}
	for _, name := range scripts {
		script, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range scriptedRecord.FindAllStringSubmatch(string(script), -1) {
			detail, err := strconv.Unquote(m[2])
			if err != nil {
				t.Fatal(err)
			}
			for i, pattern := range detailPatterns() {
				if wordings[i].verb == m[1] && pattern.MatchString(detail) {
					used[wordings[i].text] = true
					break
				}
			}
		}
	}
	for _, text := range []string{
		"AGENT declared its command, which needs a new approval",
		"Its dependency $1 is $2",
		"AGENT released it without performing its effect",
		"AGENT saved checkpoint $1",
		"AGENT completed it, and the result passed $1",
		"AGENT returned a result that $1 refused",
		"AGENT failed without performing its effect",
		"AGENT exceeded the attempt's time limit",
		"ACTOR retried it $1",
		"AGENT sent the request “$1”, which was refused",
		"AGENT started the child “$1”",
		"ACTOR resolved it as $1 $2",
		"AGENT returned a result for task $1 to check",
		"The result passed the check $1",
		"The check $1 refused the result",
		"Its rollback failed",
		"It was rolled back by task $1",
		"ACTOR requested a rollback of the session",
		"The session's task $1 is $2",
		"AGENT offered it to $1",
		"AGENT accepted the handoff from $1",
	} {
		if !used[text] {
			t.Errorf("no scripted record gets the sentence %q", text)
		}
	}
}
