package main

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// approvalHeader names the extra columns shown for tasks that await approval.
const approvalHeader = "REQUESTER KEY COMMAND DESCRIPTION"

func approvalColumns(t *api.Task) []string {
	p, _ := api.PerformanceIn(t.Context)
	return []string{dash(text.Shown(t.SubmittedBy)), dash(short(text.Shown(t.IdempotencyKey), 40)), dash(short(commandLine(p.Command), 80)), short(text.Shown(t.Description), 80)}
}

// requestRows returns rows for a task's requester, key, command and description. Nothing is truncated,
// because an approver must see the whole request.
func requestRows(t *api.Task) (rows [][]string) {
	p, ok := api.PerformanceIn(t.Context)
	command := commandLine(p.Command)
	if ok && p.StdinDigest != "" {
		command += "  (reads sha256:" + p.StdinDigest + ")"
	}
	for _, f := range [][]string{{"requester", text.Shown(t.SubmittedBy)}, {"key", text.Shown(t.IdempotencyKey)}, {"command", command}, {"description", text.Shown(t.Description)}} {
		if f[1] != "" {
			rows = append(rows, f)
		}
	}
	return rows
}

// commandLine quotes args for a shell.
func commandLine(args []string) string {
	words := make([]string, len(args))
	for i, a := range args {
		switch {
		case a != "" && !strings.ContainsFunc(a, func(r rune) bool {
			return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_=+:,./@%", r)
		}):
			words[i] = a
		case text.Shown(a) == a:
			words[i] = "'" + strings.ReplaceAll(a, "'", `'\''`) + "'"
		default:
			words[i] = fmt.Sprintf("$'%s'", strings.ReplaceAll(text.Shown(a), "'", `\'`))
		}
	}
	return strings.Join(words, " ")
}
