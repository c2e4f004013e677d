package crew

import (
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

var (
	outcomeLine = lazyregexp.New("(?im)(?:^[ \t>#-]*|\\B )[*_`]*Outcome[*_]*:[\\s*_`\\p{So}\\x{FE0F}]*(done\\b|partial|blocked|failed|incomplete|unfinished|in progress|gave up|(?:not|needs|partly|mostly|unable to|could not) \\w+|[\\w-]+[.*`\r ]*$)[.*_`]*")
	doneWord    = lazyregexp.New(`^(done|completed?|finished|fixed|implemented|success(ful)?|succeeded|passed|ok)[\W_]*$`)
	// veto matches the statements that hold a change even if its stated outcome is done.
	veto = lazyregexp.New(`(?im)\b(do not|don.t) merge( (this|it|yet|until|before|as.is)\b|[.!:,;*]| [-–—(]|$)|\bnot (yet )?(ready|safe) (to|for) (be )?merg|\bI (could ?n.t|can ?n.t|can.t|did ?n.t|was unable to) (finish|complete) (this|the) task`)
	// admission matches the usual ways to give up without stating an outcome.
	admission = lazyregexp.New(`(?im)(^[ *-]*|[.;:,] |\b(I|we|but)(.m|.ve| am| was| were| have)? )((could ?n.t|can ?n.t|can.t|did ?n.t|have ?n.t|(unable|not able|wasn.t able|failed) to) (fully )?(finish|complete|implement|fix|continue|proceed|get .* (pass|work))|(give|gave|giving|given) up\b|ran out of|(stuck|blocked)( on\b| by\b|[.:]))` +
		`|\b(task|work|this|change|implementation|migration) (is|remains) (still |only )?(incomplete|unfinished|partial|not (yet )?(done|finished|complete))|\b(should|must) not be merged|\btests (still fail|are still failing)|\bonly part(ly|ially) (done|implemented|complete)` +
		`|^\W*((status|outcome)\W+(partial|blocked|incomplete)|(WIP|work in progress|not (done|finished)( yet)?)([.:,;]|$)|partial(ly)? (done|implement|complete))`)
)

// statedOutcome returns the last outcome that a message states, or "".
func statedOutcome(message string) string {
	all := outcomeLine().FindAllStringSubmatch(message, -1)
	if len(all) == 0 {
		return ""
	}
	return strings.ToLower(strings.Trim(all[len(all)-1][1], ".*`\r "))
}

// summaryOf returns a message without the statement that the work is done.
func summaryOf(message string) string {
	if doneWord().MatchString(statedOutcome(message)) {
		message = outcomeLine().ReplaceAllString(message, "")
	}
	return strings.TrimSpace(message)
}

// unfinishedIn returns why a message shows that the work is not done, or "". Programs need not state an
// outcome, and models forget to, so the wording decides for a message without one.
func unfinishedIn(message string) string {
	switch stated := statedOutcome(message); {
	case stated != "" && !doneWord().MatchString(stated):
		return "the agent's outcome is " + stated
	case veto().MatchString(message), stated == "" && admission().MatchString(message):
		return "the agent says that the work is not finished"
	}
	return ""
}
