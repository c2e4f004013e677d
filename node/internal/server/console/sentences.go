package console

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// sentence is an audit record rendered as a sentence, with an optional quotation.
type sentence struct {
	api.Record
	Who, What, Quote, Stroke string
}

// wording is the sentence for the records of one verb whose detail starts with a pattern. The rest of the detail is quoted.
// In the text, $1 is a group of the pattern. A leading AGENT or ACTOR names the record's field that is the subject.
type wording struct{ verb, pattern, text, stroke string }

// wordings translates the details that the ledger writes, which are hashed and cannot change. The first match applies.
var wordings = []wording{
	{"submit", ``, "ACTOR submitted it", "wait"},
	{"declare", `says what it runs.*`, "AGENT declared its command, which needs a new approval", "ask"},
	{"declare", `(.+)`, "AGENT declared it under the rule “$1”", "wait"},
	{"declare", ``, "AGENT declared it", "wait"},
	{"due", `its budget.*`, "Its budget is no longer spent", "wait"},
	{"due", ``, "Its start time was reached", "wait"},
	{"dependency", `(\w+) is (\w+)$`, "Its dependency $1 is $2", "wait"},
	{"dependency", ``, "A dependency finished", "wait"},
	{"lease", ``, "AGENT leased it", "held"},
	{"release", `not done,`, "AGENT released it without performing its effect", "wait"},
	{"release", ``, "AGENT released it", "wait"},
	{"stolen", ``, "AGENT stole it", "turn"},
	{"checkpoint", `version (\d+)`, "AGENT saved checkpoint $1", "run"},
	{"checkpoint", ``, "AGENT saved a checkpoint", "run"},
	{"snapshot", ``, "AGENT saved a snapshot before the effect", "run"},
	{"complete", `passed (.+)`, "AGENT completed it, and the result passed $1", "run"},
	{"complete", ``, "AGENT completed it", "run"},
	{"fail", `refused by ([^,]+),`, "AGENT returned a result that $1 refused", "bad"},
	{"fail", `no verdict`, "AGENT returned a result that could not be checked", "bad"},
	{"fail", `not done,`, "AGENT failed without performing its effect", "bad"},
	{"fail", ``, "AGENT failed", "bad"},
	{"expire", `attempt_timeout`, "AGENT exceeded the attempt's time limit", "gone"},
	{"expire", `(agent_lost|lease_expired)?`, "AGENT stopped responding and lost the lease", "gone"},
	{"timeout", ``, "Its deadline passed", "bad"},
	{"cancel", ``, "ACTOR cancelled it", "off"},
	{"retry", `((from|to) .+)`, "ACTOR retried it $1", "back"},
	{"retry", ``, "ACTOR retried it", "back"},
	{"dismiss", ``, "ACTOR dismissed it", "off"},
	{"erase", ``, "ACTOR erased its payload", "off"},
	{"note", `.*`, "An earlier reason became a permanent record", "off"},
	{"cluster_restored", ``, "The cluster was restored from a backup", "doubt"},
	{"refused", `(.+)`, "AGENT sent the request “$1”, which was refused", "gone"},
	{"refused", ``, "AGENT sent a request that was refused", "gone"},

	{"step", `failed child (.+)`, "The child “$1” failed", "bad"},
	{"step", `failed question (.+)`, "The question “$1” ended without an answer", "bad"},
	{"step", `failed signal (.+)#\d+$`, "The wait for the signal “$1” ended without it", "bad"},
	{"step", `failed \w+ (.+)`, "The step “$1” failed", "bad"},
	{"step", `child (.+)`, "The child “$1” completed", "run"},
	{"step", `sleep (.+)/!try\d+$`, "The step “$1” was due for another try", "wait"},
	{"step", `sleep (.+)`, "The sleep “$1” ended", "wait"},
	{"step", `signal (.+)#\d+$`, "ACTOR sent the signal “$1”", "run"},
	{"step", `question (.+)`, "ACTOR answered the question “$1”", "run"},
	{"step", `file (.+)`, "AGENT stored the file “$1”", "run"},
	{"step", `undo (.+?)(!undo)?$`, "AGENT registered how to undo “$1”", "undo"},
	{"step", `\w+ (.+)`, "AGENT finished the step “$1”", "run"},
	{"step_open", `copied from task (.+)`, "Its steps were copied from task $1", "run"},
	{"step_open", `child (.+)`, "AGENT started the child “$1”", "held"},
	{"step_open", `sleep (.+)/!try(\d+)$`, "Try $2 of the step “$1” failed", "back"},
	{"step_open", `sleep (.+)`, "AGENT began the sleep “$1”", "back"},
	{"step_open", `signal (.+)#\d+$`, "AGENT began to wait for the signal “$1”", "held"},
	{"step_open", `question (.+) readdressed to (.+)`, "ACTOR passed the question “$1” to $2", "ask"},
	{"step_open", `question (.+)`, "AGENT asked the question “$1”", "ask"},
	{"step_open", `\w+ (.+)`, "AGENT began the step “$1”", "held"},
	{"suspend", `for 1 of \d+ steps`, "AGENT suspended it until a step finishes", "back"},
	{"suspend", `for (\d+) of \d+ steps`, "AGENT suspended it until $1 steps finish", "back"},
	{"suspend", `to continue.*`, "AGENT continued it with a new input", "back"},
	{"resume", ``, "Its wait ended", "wait"},

	{"compliance", ``, "Compliance rules were evaluated", "ask"},
	{"hold", `a quality gate applies`, "A newer quality gate applies to it", "ask"},
	{"hold", ``, "A newer rule requires approval", "ask"},
	{"approve", ``, "ACTOR approved it", "ask"},
	{"reject", ``, "ACTOR rejected it", "off"},
	{"doubt", ``, "AGENT left its outcome unknown", "doubt"},
	{"resolve", `(not|rolled).(done|back)`, "ACTOR resolved it as $1 $2", "run"},
	{"resolve", `(completed)?`, "ACTOR resolved it as done", "run"},
	{"verified", `(\w+) says`, "AGENT checked in task $1 whether it happened", "run"},
	{"checked", `asked (\w+)`, "AGENT returned a result for task $1 to check", "held"},
	{"checked", `passed (\w+), asked (\w+)`, "The result passed the check $1, and went to the check $2", "run"},
	{"checked", `passed (\w+)`, "The result passed the check $1", "run"},
	{"checked", `refused by ([^,]+),`, "The check $1 refused the result", "bad"},
	{"checked", ``, "A check ended without a verdict", "doubt"},
	{"verdict", `(correct.*)`, "ACTOR judged the result $1", "run"},
	{"verdict", `(wrong.*)`, "ACTOR judged the result $1", "bad"},
	{"verdict", ``, "ACTOR changed the verdict", "off"},
	{"credential_use", ``, "AGENT made a call through the credential proxy", "run"},
	{"budget_spent", ``, "Its budget reached a threshold", "ask"},

	{"rollback", ``, "ACTOR requested a rollback", "undo"},
	{"rolled_back", `rollback_failed:`, "Its rollback failed", "bad"},
	{"rolled_back", `by (.+)`, "It was rolled back by task $1", "undo"},
	{"rolled_back", `(\d+ steps)?`, "It was rolled back", "undo"},
	{"saga", `\d+ steps:`, "ACTOR requested a rollback of the session", "undo"},
	{"saga", `(\w+) is (\w+)$`, "The session's task $1 is $2", "undo"},
	{"saga", ``, "The rollback of the session stopped", "bad"},

	{"handoff_offered", `\d+ to (.+)`, "AGENT offered it to $1", "turn"},
	{"handoff_offered", `.*`, "AGENT offered it to other agents", "turn"},
	{"handoff_queued", `\d*`, "AGENT queued the handoff", "turn"},
	{"handoff_accepted", `\d+ from (.+)`, "AGENT accepted the handoff from $1", "turn"},
	{"handoff_refused", `\d*`, "AGENT declined the handoff", "turn"},
	{"handoff_withdrawn", `\d*`, "AGENT withdrew the handoff", "turn"},
	{"handoff_ended", `\d*( to .*)?`, "The handoff offer ended", "turn"},

	{"reserve", ``, "AGENT received a reservation", "held"},
	{"reserve_line", ``, "AGENT queued for a reservation", "wait"},
	{"reserve_prolong", ``, "AGENT extended a reservation", "held"},
	{"reserve_pass", ``, "AGENT took over a reservation", "turn"},
	{"reserve_end", ``, "A reservation ended", "off"},
	{"reserve_expire", ``, "A reservation expired", "gone"},
}

// detailPatterns returns the compiled pattern of each wording.
var detailPatterns = sync.OnceValue(func() (list []*regexp.Regexp) {
	for _, w := range wordings {
		list = append(list, regexp.MustCompile(`(?s)^`+w.pattern))
	}
	return list
})

// digested precedes the hash that a record's detail has in place of an error's text.
const digested = ledger.ErrorDigestPrefix

// errorCauses maps the hash of each error that a task still has to its innermost error.
type errorCauses map[string]string

func (c errorCauses) add(message string) {
	c[fmt.Sprintf("%x", sha256.Sum256([]byte(message)))] = api.ErrorCause(message)
}

// describeRecord returns the sentence for a record of a task.
func describeRecord(r api.Record, causes errorCauses) sentence {
	detail, hash, _ := strings.Cut(r.Detail, digested)
	s := sentence{Record: r, What: "The audit log recorded the event “" + strings.ReplaceAll(r.Verb, "_", " ") + "”", Quote: detail}
	for i, pattern := range detailPatterns() {
		if wordings[i].verb != r.Verb {
			continue
		}
		if match := pattern.FindStringSubmatchIndex(detail); match != nil {
			s.What = string(pattern.ExpandString(nil, wordings[i].text, detail, match))
			s.Stroke = wordings[i].stroke
			s.Quote = detail[match[1]:]
			break
		}
	}
	s.nameSubject()
	s.Quote = strings.Trim(s.Quote+causes[hash], ":;, ")
	switch {
	case r.RulePack == compliance.Ranking:
		s.What = "An agent was chosen"
	case r.Verb == ledger.VerbStep && s.Stroke == "bad":
		s.Quote = causes[r.Result]
	case r.Verb == ledger.VerbStolen:
		s.What += " from " + r.StolenFrom
	case r.Verb == ledger.VerbRefused:
		s.Quote = strings.ReplaceAll(r.Code, "_", " ")
	case r.Evidence != "" && r.Verb != ledger.VerbCompliance:
		s.Quote = r.Evidence
	}
	return s
}

// nameSubject replaces the placeholder at the start of a wording's text.
func (s *sentence) nameSubject() {
	subject, predicate, _ := strings.Cut(s.What, " ")
	switch subject {
	case "AGENT":
		s.Who = cmp.Or(s.AgentID, s.Actor)
	case "ACTOR":
		s.Who = s.Actor
	default:
		return
	}
	s.What = predicate
	if s.Who == "" && s.Verb == ledger.VerbSubmit {
		s.Who = "An unidentified caller"
	} else if s.Who == "" || s.Who == "ledger" {
		s.Who = "The cluster"
	}
}
