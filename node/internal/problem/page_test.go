package problem

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/refpage"
)

const head = `# Errors

` + "`quorate help no_leader`" + ` explains an error by its code. A node reports every error as problem JSON (RFC 9457, ` + "`application/problem+json`" + `). Streams, per-task results, commands run with ` + "`--json`" + ` and Go programs (` + "`*api.Error`" + `) use the same fields:

` + "```json\n%s\n```" + `

| Field | Description |
|---|---|
| ` + "`code`" + ` | Stable identifier of the error. Match on this field. |
| ` + "`layer`" + ` | Layer of the Agent OSI Model, 1 to 7. |
| ` + "`retry`" + ` | Whether the request can be retried. See below. |
| ` + "`detail`, `hint`" + ` | The specific problem and a suggested fix. The wording may change between releases. |
| ` + "`task_id`, `state`" + ` | The affected task and its state, if any. |
| ` + "`retry_after_ms`" + ` | Time to wait before retrying, if known. |

| ` + "`retry`" + ` | What to do |
|---|---|
| ` + "`no`" + ` | Change the request. The same request will fail again. |
| ` + "`later`" + ` | Retry after a delay. The request had no effect. |
| ` + "`same_key`" + ` | Retry with the same idempotency key or epoch. The request may have taken effect, but is never applied twice. If it had no key, check the outcome before you retry. A node reports this in place of ` + "`later`" + ` if the cluster becomes unavailable after a part of the request, and an SDK or the CLI if an earlier attempt may have taken effect. |
`

func TestReferenceErrors(t *testing.T) {
	refpage.Check(t, "../../../docs/reference/errors.md", page(t))
}

func page(t *testing.T) string {
	example, err := json.MarshalIndent(NoLeader(3), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	fmt.Fprintf(&b, head, example)
	for layer := 1; layer <= 7; layer++ {
		list := sorted(func(x *entry) bool { return !x.local && x.layer == layer })
		if len(list) == 0 {
			continue
		}
		fmt.Fprintf(&b, "\n## L%d: %s\n\n| Code | Status | Retry | Meaning | What to do |\n|---|---|---|---|---|\n", layer, api.LayerName(layer))
		for _, x := range list {
			fmt.Fprintf(&b, "| `%s` | %s | `%s` | %s | %s |\n", x.code, statuses(x), x.retry, cell(x.meaning), cell(x.advice()))
		}
	}
	b.WriteString("\n## Client-side errors\n\nThese errors come from the Go client, the CLI or a program that embeds a node. The API never returns them.\n\n" +
		"| Code | Layer | Status | Retry | Meaning | What to do |\n|---|---|---|---|---|---|\n")
	for _, x := range sorted(func(x *entry) bool { return x.local }) {
		layer := fmt.Sprintf("L%d", x.layer)
		if x.layer == 0 {
			layer = "varies"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | `%s` | %s | %s |\n", x.code, layer, statuses(x), x.retry, cell(x.meaning), cell(x.advice()))
	}
	return b.String()
}

func sorted(which func(*entry) bool) (list []*entry) {
	for _, x := range catalogue {
		if which(x) {
			list = append(list, x)
		}
	}
	slices.SortFunc(list, func(a, b *entry) int { return cmp.Compare(a.code, b.code) })
	return list
}

func statuses(x *entry) string {
	if x.nodeLimitStatus != 0 {
		return fmt.Sprintf("%d, %d", x.status, x.nodeLimitStatus)
	}
	return fmt.Sprint(x.status)
}

func (x *entry) advice() string { return x.hint + x.varies + x.noHint }

// cell keeps a text within its column.
func cell(s string) string { return strings.ReplaceAll(s, "|", `\|`) }
