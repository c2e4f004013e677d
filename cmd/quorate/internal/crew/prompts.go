package crew

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

const (
	// maxReviewDiff limits the diff in a reviewer's prompt. The reviewer can read the rest with git.
	maxReviewDiff = 100 << 10
	// maxChanged limits the list of changed files in an author's prompt.
	maxChanged = 4 << 10
)

// promptParts is what the preparation of a worktree has found out.
type promptParts struct {
	changed      string // the files that earlier turns have changed
	mergeReport  string
	setupFailure string
	stash        []repo.Stash
}

// workPrompt returns the author's prompt. Every prompt has the whole request, because an agent that was
// killed may have saved none of its conversation.
func (j *job) workPrompt(p promptParts) string {
	var news []string
	if j.Feedback != "" {
		news = append(news, j.Feedback)
	}
	if len(j.Conflicts) > 0 {
		news = append(news, j.conflictPrompt(p.mergeReport))
	}
	if len(p.stash) > 0 {
		news = append(news, "An earlier turn left work on this task in the stash. Restore each entry with `git stash pop`, or discard it with `git stash drop`, and continue.")
	}
	if p.setupFailure != "" {
		news = append(news, "The setup of this directory did not succeed.\n"+p.setupFailure)
	}
	if j.Conversation != "" {
		if len(news) == 0 {
			news = []string{"You were interrupted. Your changes so far are in the working directory. Continue."}
		}
		return strings.Join(append(news, "The task, for reference:\n"+j.request, outcomePrompt), "\n\n")
	}
	parts := []string{j.request, fmt.Sprintf(instructions, j.Test)}
	if p.changed != "" {
		parts = append(parts, "Earlier work on this task is already in the working directory. Continue from it:\n"+tail(p.changed, maxChanged))
	}
	if j.Summary != "" {
		parts = append(parts, "The last message from that work was:\n"+j.Summary)
	}
	return strings.Join(append(parts, news...), "\n\n")
}

const instructions = `---
You work unattended in a git worktree. Change files only in the current directory. Do not commit, push, stash or switch branches: your changes are committed for you, and accepted once this command succeeds: %s
Do not delete, skip or weaken tests, or change how tests and git hooks run, unless the task asks for it. Leave no secrets or build products behind. Files that git ignores are not committed.
` + outcomePrompt

const outcomePrompt = `End with a short summary and then a last line: "Outcome: done" if the whole task is finished, "Outcome: partial" if work remains, or "Outcome: blocked" if you need a person's decision or approval. Put any question before that line.`

func replyPrompt(question, answer string) string {
	return "A person has replied:\n" + answer + "\n\nThey were shown this:\n" + question
}

// interruptedPrompt keeps the feedback that a failed turn did not get to, and replaces the last reason.
func interruptedPrompt(feedback, reason string) string {
	const prefix = "Your last turn ended with an error. Continue.\n"
	if rest, ok := strings.CutPrefix(feedback, prefix); ok {
		_, feedback, _ = strings.Cut(rest, "\n\n")
	}
	return prefix + strings.Join(strings.FieldsFunc(tail(reason, 2000), func(r rune) bool { return r == '\n' }), "\n") + "\n\n" + feedback
}

func (j *job) reviewPrompt(diff string) string {
	if len(diff) > maxReviewDiff {
		diff = strings.ToValidUTF8(diff[:maxReviewDiff], "") + fmt.Sprintf("\n[The diff is truncated. Read the rest with: git diff %s...HEAD]", j.Base)
	}
	if len(j.Denied) > 0 {
		diff += "\n\nThe author was not allowed to do this: " + listOf(j.Denied)
	}
	return "Review a change that another agent made. It is checked out in the current directory. Do not edit any file.\n\nThe task was:\n" + j.request +
		"\n\nThe change is:\n" + diff +
		"\n\nCheck that it does what the task asks, has no defect, and does not weaken the tests. List what must be changed, if anything. " +
		`Your last line must be "VERDICT: approve" or "VERDICT: changes".`
}

var (
	questionLine = lazyregexp.New("(?m)^[\\s*_`#]*QUESTION[*_]*:")
	questionMark = lazyregexp.New(`[^\s?]\?+[)"'*_]*(\s|$)|\pL \?$|？`)
	optionLine   = lazyregexp.New(`^\s*([-*+•]|\(?\w{1,2}[.)])\s`)
	inlineCode   = lazyregexp.New("`[^`]*`")
)

// questionIn returns the message of a turn that needs an answer, or "".
func questionIn(out driver.Outcome) string {
	message := strings.TrimSpace(out.Message)
	switch {
	case questionLine().MatchString(message) || statedOutcome(message) == "" && endsWithQuestion(message):
		return message
	case out.Question != "":
		return strings.TrimSpace(message + "\n" + out.Question)
	}
	return ""
}

// endsWithQuestion reports whether the last line asks something, or the line before a final list does.
func endsWithQuestion(message string) bool {
	lines := strings.Split(message, "\n")
	for i, line := range slices.Backward(lines) {
		listed := optionLine().MatchString(line) || strings.TrimSpace(line) == ""
		if (i == len(lines)-1 || !listed) && questionMark().MatchString(inlineCode().ReplaceAllString(line, "code")) {
			return true
		}
		if !listed {
			break
		}
	}
	return false
}
