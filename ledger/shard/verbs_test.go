package shard

import (
	"os"
	"regexp"
	"testing"
)

// The verb list must be complete, because it is used to reject subscriptions to unknown verbs.
func TestVerbs(t *testing.T) {
	source, err := os.ReadFile("audit_record.go")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`(?m)^\t(Verb\w+) += "(\w+)"`).FindAllSubmatch(source, -1)
	for _, m := range found {
		if !KnownVerb(string(m[2])) {
			t.Errorf("%s is missing from verbs", m[1])
		}
	}
	if len(found) != len(verbs) || KnownVerb("completed") {
		t.Errorf("verbs has %d entries, audit_record.go declares %d", len(verbs), len(found))
	}
}
