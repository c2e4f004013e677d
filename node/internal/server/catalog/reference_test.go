//go:build integration

package catalog_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/refpage"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

const kindsIntroduction = `# Kinds of apply and export

These are the kinds of object in [configuration files](../govern/apply.md), in the order in which they are written. Their fields are those of the [HTTP API](../develop/api.md). Status fields are ignored, and are not listed here.
`

// kindSummaries links each kind to its guide, and states the rules that its declaration does not show.
var kindSummaries = map[string]string{
	"autonomy":       "A fleet's [trust requirement](../govern/trust.md).",
	"binding":        "The [rule packs](../govern/compliance.md) of a fleet, each as `ID@version`. `packs: []` unbinds the fleet.",
	"budget":         "A [budget](../govern/budgets.md).",
	"certification":  "The [certificates](../govern/certification.md) that a fleet requires. Requirements that expire are not managed.",
	"credential":     "A [credential](../govern/credentials.md) for outbound calls.",
	"fleet":          "A declared [fleet](../govern/fleets.md).",
	"fleet_settings": "The settings for all [fleets](../govern/fleets.md).",
	"gate":           "A [quality gate](../govern/quality.md).",
	"growth":         "The limit on [adding shards](../operate/scaling.md#growth-add-shards). It is exported once it has been set.",
	"limit":          "A [concurrency or rate limit](../develop/rate-limits.md).",
	"pack": "A [rule pack](../govern/compliance.md). Its name is the `ID@version` in its text, and versions are immutable. " +
		"Give one of `text`, `text_file` and `builtin`, such as `soc2-basics@1.1.0`, or `soc2-basics` for the latest version.",
	"record_retention": "The retention of a fleet's [audit records](../govern/audit.md).",
	"replication":      "The [replication factor](../operate/scaling.md#replication-factor). It is exported once it has been set.",
	"reservation_rule": "A fleet's rules for [reservations](../develop/reservations.md).",
	"retention":        "The [retention](../operate/disk.md) of a fleet's finished tasks and idempotency keys.",
	"schedule":         "A [schedule](../develop/schedules.md). An omitted `paused` keeps the stored value.",
	"webhook":          "A [webhook](../develop/webhooks.md).",
	"webhook_host":     "An entry of the webhooks' [host allowlist](../develop/webhooks.md#host-allowlist).",
}

func TestReferenceApplyKinds(t *testing.T) {
	var b strings.Builder
	b.WriteString(kindsIntroduction)
	table := catalog.New(nil)
	for _, kind := range table.Kinds() {
		summary := kindSummaries[kind.Name]
		if summary == "" {
			t.Errorf("add the kind %s to kindSummaries", kind.Name)
		}
		fmt.Fprintf(&b, "\n## Kind %s\n\n%s\n\n- %s\n", kind.Name, summary, strings.Join(kindRules(kind), "\n- "))
		b.WriteString(refpage.Header("Field", "Meaning"))
		for _, field := range text.Fields(kind.Type) {
			if !slices.Contains(kind.ReadOnly, field.Key) && field.Key != kind.Secret {
				b.WriteString(refpage.Row(refpage.Code(field.Key), fieldMeaning(field, table.Named(kind.Put).In)))
			}
		}
	}
	refpage.Check(t, "../../../../docs/reference/apply-kinds.md", b.String())
}

// kindRules returns a sentence for each rule in a kind's declaration.
func kindRules(kind *ops.Managed) []string {
	rules := []string{"A cluster has only one."}
	if len(kind.Key) > 0 {
		rules[0] = "Identified by " + refpage.Code(kind.Key...) + "."
	}
	for _, pair := range kind.Defaults {
		field, source := pair[0], pair[1]
		if source == "" {
			rules = append(rules, fmt.Sprintf("`%s` is required.", field))
		} else {
			rules = append(rules, fmt.Sprintf("`%s` defaults to `%s`.", field, source))
		}
	}
	for _, field := range kind.Explicit {
		rules = append(rules, fmt.Sprintf("A file must state `%s` if the stored object has it.", field))
	}
	if kind.Secret != "" {
		rules = append(rules, fmt.Sprintf("Give its secret as `%s_env` or `%[1]s_file`.", kind.Secret))
	}
	if kind.Remove == "" {
		rules = append(rules, "It is never pruned.")
	}
	return rules
}

// fieldMeaning returns a field's description. It prefers the one in the request that writes the object.
func fieldMeaning(field text.Field, request reflect.Type) string {
	if request != nil {
		for _, written := range text.Fields(request) {
			if doc := written.Tag.Get("doc"); written.Key == field.Key && doc != "" {
				return doc
			}
		}
	}
	return field.Tag.Get("doc")
}
