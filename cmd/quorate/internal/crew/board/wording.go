package board

import (
	"cmp"
	"strings"
	"unicode"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// statuses has three groups, in the order of statusReasons.
const statuses = `(?:(done|completed?|finished|closed|fixed|resolved|shipped|deployed|released|merged|implemented|archived|` +
	`erledigt|fertig|terminée?s?|fait|hecho|listo|completad[oa]s?|concluíd[oa]s?|fatto|готово|сделано|已完成|完了|완료)|` +
	`(wo?n.?t ?(?:do|fix)|(?:will|do) not (?:do|fix)|rejected|cancell?ed|dropped|abandoned|declined|obsolete|out.of.scope|` +
	`not (?:planned|doing|in scope)|non.?goals)|` +
	`(in.(?:progress|review|flight|qa|testing)|(?:ready for|under|needs|awaiting) (?:review|discussion)|doing|wip|ongoing|blocked|waiting|on.hold|paused|` +
	`parked|parking lot|deferred|postponed|icebox|some ?day|maybe|later|future|not (?:(?:for )?(?:now|tonight|today)|yet|ready|(?:for |in )?this \w+)|do ?n.t (?:do|start|work on)|ideas|not for agents))`

var statusReasons = []string{skipDone, skipDropped, skipInactive}

// These match the result of [words].
var (
	statusWords = lazyregexp.New(`^(?:(?:please|recently|already|currently|explicitly|work|maybe|for|tasks|what i?s) )?` + statuses +
		`(?: (?:tasks|items|things|features|work|issues|bugs|goals|plans|enhancements|improvements|ideas|someday|maybe|(?:these|the following)(?: .*)?|yet|so far|(?:and )?(?:deployed|merged|shipped)|today|yesterday|(?:(?:in|on|by|for|this|last|until) |v?\d).*))?$`)
	// bareStatusWords is the subset of statusWords that says nothing but the status.
	bareStatusWords = lazyregexp.New(`^(?:(?:please|recently|already|currently|explicitly|work|maybe|for|tasks) )?` + statuses +
		`(?: (?:tasks|items|features|work|goals|plans|enhancements|improvements|ideas|someday|maybe|yet|so far|for now))?$|` +
		`^(?:please )?do ?n.t (?:do|fix|start|work on) (?:these|the following)(?: yet)?$`)
	openWords  = lazyregexp.New(`^(?:|open(?:ed)?|reopened|to ?do|new|no|ready|next|planned|pending|backlog|not (?:started|done))$`)
	listWords  = lazyregexp.New(`^(?:\S+ ){0,2}(?:backlog|to ?dos?|tasks|tonight)$`)
	groupWords = lazyregexp.New(`^(?:(?:phase|milestone|sprint|stage|week|wave|version|release) (?:v?\d+|[a-z]|[ivx]+|one|two|three)\b.*|[vpq]\d+(?: \d+)*|(?:\S+ )?priority|` +
		`now|(?:up )?next(?: up| steps)?|open|ready|planned|bugs|features|roadmap|backlog|to ?dos?|tasks)$`)
	ruleWords = lazyregexp.New(`^(?:(?:ground|general|house|global|project|coding|agent|working|status|priority) )?` +
		`(?:rules|conventions|guidelines|constraints|instructions|legend|definition of done|before you start|(?:please )?keep in mind|how to use|` +
		`how we work|before you open a (?:pr|pull request)|order of work|(?:suggested|recommended) order)(?: (?:for|this) .*)?$`)
	noteWords   = lazyregexp.New(`^(?:notes?|context|background|overview|about|intro(?:duction)?|summary|references|risks|open questions|(?:table of )?contents|current stat(?:e|us))$`)
	detailWords = lazyregexp.New(`^(?:(?:acceptance|done when|steps|describe the|(?:how )?to reproduce)\b.*|(?:expected|actual|current)(?: behaviou?r| results?)?|` +
		`(?:additional )?context|background|description|details|requirements|summary|environment|problem|motivation|(?:proposed )?solution|reproduction|screenshots|logs)$`)
)

// These match text as it is written.
var (
	taskTitle = lazyregexp.New(`^\W*(?:\d+\W+)?(?i:(?:add|allow|change|convert|create|delete|fix|handle|implement|improve|make|migrate|move|refactor|remove|` +
		`rename|replace|show|support|update|upgrade|use|write)\s|(?:task|issue|bug|feature|story|ticket)\W+\d|bug:)|^\W*(?:#|[A-Z]+-|T)\d+\b|\(#\d+\)$`)
	criteriaLabel = lazyregexp.New(`(?i)^\W*(?:acceptance(?: criteria)?|done when|steps to reproduce)[*_]*(?::|$)`)
	prohibition   = lazyregexp.New(`(?i)^\W*(?:please )?(?:(?:do not|don.?t|never) (?:touch|modify|edit|change|commit|push)|always run|rules?:)\s`)
	statusField   = lazyregexp.New(`(?i)(?:^| [|·] )\W*(?:status|state)[*_]*:([^|·]*)`)
	doneMark      = lazyregexp.New(`^[*_]*[✅✔✓☑☒]|[✅✔✓☑]\x{FE0F}?[*_ \d-]*$|✅\W*(?i:done|complete)|\((?i:done|fixed) by [^()]*\)$|^x \d{4}-|^\[[xX]\]\pL|^DONE\s|\s@done\b|^:(?:white|heavy)_check_mark:|_check_mark:$`)
	struck        = lazyregexp.New(`^\**(?:~~[^~]+~~|<(?:del|s|strike)>[^<]+</(?:del|s|strike)>)(?:$|\s*[^\pL\s]|\s+(?i:done|fixed))`)
	statusMark    = lazyregexp.New(`(?i)^\PL*` + statuses + `[*_]*(?:[:\])]| [-–—] )|\s[*_]*[(\[]` + statuses + `(?:(?:[:,]| in | on | for | \d)[^()]*)?[)\]]\W*$|\s[-–—]+ \W*` + statuses + `(?: in (?:PR )?#\d+)?\W*$|` +
		`^\*\*[^*]+\*\* [-–—] ` + statuses + `:`)
	headingParts = lazyregexp.New(`[/(\[:,–—]| - `)
)

// words returns text in lower case, without punctuation, symbols and a leading number.
func words(text string) string {
	fields := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	return strings.TrimLeft(strings.Join(fields, " "), "0123456789 ")
}

// namesTask reports whether a title begins with a common verb or has an issue's number.
func namesTask(title string) bool { return taskTitle().MatchString(title) }

// matchedStatus returns the reason to skip a task, given a match of a pattern whose only groups are statuses.
func matchedStatus(match []string) string {
	for i := 1; i < len(match); i++ {
		if match[i] != "" {
			return statusReasons[(i-1)%len(statusReasons)]
		}
	}
	return ""
}

// sectionStatus returns the status that a heading, a label or a field names, as in "Ideas / Someday".
func sectionStatus(text string) string {
	switch words(text) { // elsewhere, these are verbs
	case "archive":
		return skipDone
	case "review":
		return skipInactive
	}
	for _, part := range headingParts().Split(text, -1) {
		if m := statusWords().FindStringSubmatch(words(part)); m != nil {
			return matchedStatus(m)
		}
	}
	return ""
}

// isBareStatus reports whether a label says nothing but a status, unlike "Fixed on Monday: the login page".
func isBareStatus(label string) bool {
	name := words(label)
	return bareStatusWords().MatchString(name) || !strings.Contains(name, " ") && sectionStatus(name) != ""
}

// markedStatus returns the status at either end of a title, as in "DONE: Add coupons".
func markedStatus(title string) string {
	if doneMark().MatchString(title) || struck().MatchString(title) {
		return skipDone
	}
	if strings.HasPrefix(title, "⏸") {
		return skipInactive
	}
	return matchedStatus(statusMark().FindStringSubmatch(title))
}

// fieldStatus returns the status in a line such as "Status: done".
func fieldStatus(body []string) string {
	for _, line := range body {
		if fenceLine().MatchString(strings.TrimSpace(line)) {
			break
		}
		if m := statusField().FindStringSubmatch(line); m != nil {
			return cmp.Or(sectionStatus(m[1]), markedStatus(m[1]))
		}
	}
	return ""
}

func checkboxStatus(mark string) string {
	switch mark {
	case "":
		return ""
	case "-":
		return skipDropped
	case "~", "/", ">", "!", "?":
		return skipInactive
	}
	return skipDone
}
