package delivery

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/chaos/internal/tally"
)

const guaranteesPage = "../../../docs/understand/guarantees.md"

// noPromise marks a sentence that gives advice, refers to another page, or states what may be lost.
const noPromise = ""

// rulesBySentence has every sentence of the page without its markup, and the rules that would notice if it became false.
// A cell of a table counts as text.
var rulesBySentence = map[string]string{
	"By default a task runs at least once, and an idempotency key makes its submission safe to repeat.": "delivery/retries delivery/unfinished delivery/key",
	"With quorate dev running, this command returns the same task every time:":                          "delivery/key",

	"Level":   noPromise,
	"Meaning": noPromise,
	"Fsynced on a quorum before the response":                                           "delivery/lost",
	"best_effort (atp-1)":                                                               "delivery/key",
	"The task is not retried after a failure.":                                          "delivery/best_effort",
	"A submit with an idempotency key.":                                                 "delivery/durable_submit",
	"Without a key, it is acknowledged once it is proposed.":                            noPromise,
	"at_least_once (atp-2, the default)":                                                "delivery/key delivery/retries",
	"The task is retried with backoff until it completes or has no retries left.":       "delivery/retries delivery/backoff",
	"The submit and the completion.":                                                    "delivery/durable_submit delivery/durable_completion",
	"exactly_once (atp-3)":                                                              "delivery/key",
	"The task is never repeated without evidence that its effect did not happen.":       "promise/once promise/effect delivery/inconclusive",
	"By default it also needs a person's approval.":                                     "delivery/approval",
	"The submit, approvals, the lease (before the agent may start) and the completion.": "delivery/durable_submit delivery/durable_approval delivery/durable_lease delivery/durable_completion",
	"How an attempt ends lists what each level does after each kind of failure.":        noPromise,

	`Neither best_effort nor zero retries means "at most once".`:                                              noPromise,
	"If a node fails just after it has granted a lease, the task can start again and still show one attempt.": noPromise,
	"Use exactly_once for work that must not repeat.":                                                         "promise/once",

	"A key deduplicates until its retention ends, by default 24 hours after its task and session finish.": "delivery/key retention/ordinary_key retention/effect_key",
	"If a request times out or its result is unknown, repeat it with the same key.":                       "delivery/key",
	"Reusing a key for a different request fails with idempotency_key_reused.":                            "delivery/key_reused",

	`An exactly_once attempt that fails without reporting "not done" makes its task unknown.`: "delivery/happened delivery/resolution promise/once",
	"The task leaves that state in one of these ways:":                                        "delivery/inconclusive delivery/partial",
	`Its holder reports the result, or reports "not done".`:                                   "delivery/holder",
	"Its verify hook finds out whether the effect happened.":                                  "delivery/happened delivery/not_happened",
	"The task then completes or runs again.":                                                  "delivery/happened delivery/not_happened",
	"Its rollback hook undoes the effect.":                                                    "delivery/rollback",
	`A person resolves it: quorate task resolve ID --as completed --evidence "…".`:            "delivery/resolution",
	"A person's resolution takes effect at once, so first check that the holder has stopped.": "delivery/resolution",

	`A verify hook returns {"happened": true}, optionally with the task's "result", or {"happened": false} or {"happened": "partial"}.`: "delivery/happened delivery/not_happened delivery/partial",
	"Any other result is inconclusive, and the task stays unknown.":                                                                     "delivery/inconclusive",
	"If the holder has not reported that it stopped, it may still act.":                                                                 "promise/promise",
	`A verify hook's "no" therefore counts only after the lease has expired; after an earlier "no", the cluster verifies again.`:        "delivery/early_no promise/once",
	"After a timeout, the request may still be in flight although the holder has stopped.":                                              noPromise,
	`If the target can act that late, report unknown with retry_after_seconds: a "no" counts only after that time.`:                     "delivery/retry_after",
	"A hook can also fail, and be retried, until it is certain.":                                                                        "delivery/hook_retry",
	"The reference covers rollback hooks, handoffs and people as verifiers.":                                                            noPromise,
}

var (
	notProse    = regexp.MustCompile("(?ms)^```.*?^```$|^#[^\n]*|^\\|[-|]+\\|$|^\\d+\\. |`")
	link        = regexp.MustCompile(`\[([^]]*)\]\([^)]*\)`)
	sentenceEnd = regexp.MustCompile(`\. +`)
)

// sentencesOf splits a Markdown page, each of whose paragraphs is one line.
func sentencesOf(page string) (sentences []string) {
	text := link.ReplaceAllString(notProse.ReplaceAllString(page, ""), "$1")
	text = sentenceEnd.ReplaceAllString(strings.ReplaceAll(text, "|", "\n"), ".\n")
	for line := range strings.Lines(text) {
		if sentence := strings.TrimSpace(line); sentence != "" {
			sentences = append(sentences, sentence)
		}
	}
	return sentences
}

func TestEverySentenceOfTheGuaranteesHasARule(t *testing.T) {
	page, err := os.ReadFile(guaranteesPage)
	if err != nil {
		t.Fatal(err)
	}
	sentences := sentencesOf(string(page))
	for _, sentence := range sentences {
		if _, listed := rulesBySentence[sentence]; !listed {
			t.Errorf("the sentence %q is not in rulesBySentence; add it with its rules, or with noPromise", sentence)
		}
	}
	declared := tally.Sum(newTally().Counts(), new(promise.History).Check().Rules, new(crossing.End).NewKeys().Checks())
	for sentence, rules := range rulesBySentence {
		if !slices.Contains(sentences, sentence) {
			t.Errorf("the page no longer has the sentence %q", sentence)
		}
		for rule := range strings.FieldsSeq(rules) {
			if _, exists := declared[rule]; !exists {
				t.Errorf("the sentence %q names the rule %s, which no checker declares", sentence, rule)
			}
		}
	}
}
