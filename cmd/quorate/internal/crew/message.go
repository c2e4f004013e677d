package crew

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
	"github.com/quorate/quorate/node/api/text"
)

const subjectPrompt = `To set the commit's subject, put a line "Commit-Subject: TEXT" in your last message. A line "Commit-Trailer: NAME: VALUE" adds a trailer.`

// maxTrailers limits the trailers that an agent can add.
const maxTrailers = 10

var (
	subjectLine = lazyregexp.New("(?mi)^[ *`]*Commit-Subject[*]*:[ *`]*(.{1,300}?)[ *`\r]*$")
	trailerLine = lazyregexp.New("(?mi)^[ *`]*Commit-Trailer[*]*:[ *`]*([a-z-]+: [^\x00\n]{1,300}?)[ *`\r]*$")
	bodyLine    = lazyregexp.New(`(.{1,72})[ \n]`) // wraps a summary, as message linters require
	// reservedLine matches the lines of a summary that git or the crew would interpret in a commit message.
	reservedLine = lazyregexp.New(`(?mi)^(---|.*-- >8 --|\W*(Quorate-[\w-]+|Commit-Subject|Commit-Trailer|Accepted-by)\W*:).*\n?`)
)

// noteCommitMessage records the subject and the trailers that an agent's message supplies.
func (j *job) noteCommitMessage(message string) {
	for _, m := range subjectLine().FindAllStringSubmatch(message, -1) {
		j.Subject = reservedLine().ReplaceAllString(text.Redact(m[1]), "")
	}
	var trailers []string
	for _, m := range trailerLine().FindAllStringSubmatch(message, maxTrailers) {
		if !reservedLine().MatchString(m[1]) {
			trailers = append(trailers, text.Redact(m[1]))
		}
	}
	if trailers != nil {
		j.Trailers = trailers
	}
}

// mergeRequest returns the request that merges the task's change.
func (j *job) mergeRequest() mergeRequest {
	in := mergeRequest{Work: j.change(), Title: cmp.Or(j.Subject, j.title), Into: j.State.Into, Key: j.attempt.Key, Trailers: slices.Clone(j.Trailers)}
	body := strings.TrimSpace(reservedLine().ReplaceAllString(j.Summary, "")) + "\n\n"
	body = bodyLine().ReplaceAllString(body, "$1\n")
	if c := j.Change; c != nil {
		for _, s := range c.Stats {
			body += fmt.Sprintf(" %s | +%d -%d\n", s.Path, s.Added, s.Deleted)
		}
		body += fmt.Sprintf(" %d changed, +%d -%d", c.Files, c.Added, c.Deleted)
		if c.AcceptedBy != "" {
			in.Trailers = append(in.Trailers, "Accepted-by: "+firstLine(c.AcceptedBy))
		}
	}
	in.Body = strings.Trim(reservedLine().ReplaceAllString(body, ""), "\n")
	return in
}

// rulesPrompt tells a new conversation about the starting directory and the rule for commit messages.
func (j *job) rulesPrompt(ctx context.Context) (prompt string) {
	if j.Conversation != "" {
		return ""
	}
	if j.Repo.Subdir != "" {
		prompt = "\n\nThe current directory is " + j.Repo.Subdir + " in the repository. Lists of changed files are relative to the repository's root."
	}
	if slices.Contains(j.tree.Hooks(ctx), repo.CommitMsg) {
		prompt += "\n\nA commit-msg hook checks this repository's commit messages; follow the convention in git log. " + subjectPrompt
	}
	return prompt
}
