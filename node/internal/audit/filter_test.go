package audit

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestEveryRecordedVerbIsKnown(t *testing.T) {
	source, err := os.ReadFile("../../../ledger/shard/audit_record.go")
	declared := regexp.MustCompile(`\b(Verb\w+) += "(\w+)"`).FindAllStringSubmatch(string(source), -1)
	if err != nil || len(declared) < len(verbs) {
		t.Fatalf("found %d verbs, want at least %d: %v", len(declared), len(verbs), err)
	}
	for _, m := range declared {
		if !slices.Contains(verbs, m[2]) {
			t.Errorf("add ledger.%s to verbs, or a search for it is refused until it has a record", m[1])
		}
	}
}

func TestFilterPatterns(t *testing.T) {
	record := api.Record{Verb: "submit", Action: "deploy@small", Target: "web-1"}
	for f, want := range map[api.AuditFilter]bool{
		{Action: "deploy", Target: "*"}: true, {Action: "*", Target: "web-*"}: true, {Verb: "*"}: true, {Verb: "sub*", Action: "dep*"}: true,
		{Action: "build", Target: "*"}: false, {Action: "*", Target: "db*"}: false, {Verb: "handoff_*"}: false,
	} {
		wider := withoutPatterns(f)
		if got := selects(&f, &record); got != want || want && !selects(&wider, &record) {
			t.Errorf("%+v: selected is %t, want %t, also without its patterns", f, got, want)
		}
	}
	if selects(&api.AuditFilter{Action: "*", Target: "*"}, &api.Record{Verb: "node_up"}) {
		t.Error("*:* selects a record without a task")
	}
}
