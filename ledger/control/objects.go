package control

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// This file describes the stored objects of all kinds in one form. Audit records contain these descriptions, so any change
// to them needs a new format. They contain no secret, and no task input.

// OwnedObject is a stored object with its ownership.
type OwnedObject struct {
	Object
	Fleet, Name string // either may be empty; a token's name is its ID
	Ownership
}

// Objects returns all stored objects.
func (c *Control) Objects() (list []OwnedObject) {
	for _, t := range c.tables {
		if tableKinds[t.prefix] == "" && t.prefix != rowResource && t.prefix != rowOutlet && t.prefix != rowDocument {
			continue
		}
		for _, key := range t.table.keys() {
			if o := (Object{t.prefix, key}); o.Kind() != "" {
				list = append(list, c.Owned(o))
			}
		}
	}
	return list
}

// Owned returns the names and the ownership of an object.
func (c *Control) Owned(o Object) OwnedObject {
	d := c.describe(o)
	return OwnedObject{o, d.fleet, d.name, c.OwnershipOf(o)}
}

// description is zero if the object does not exist.
type description struct {
	fleet, name, by string
	value           string // JSON
}

// objectChange is the change that the current command makes.
type objectChange struct {
	Object
	old description
}

// addChange adds the old and new value of the object that is being changed to its audit record.
func (c *Control) addChange(r *shard.Record) {
	old, next := c.change.old, c.describe(c.change.Object)
	if named := cmp.Or(next, old); named.value != "" {
		r.Object = c.change.Kind() + "/" + cmp.Or(named.name, named.fleet)
		r.Old, r.New, c.change.old = old.value, next.value, next
	}
}

func (c *Control) describe(o Object) description {
	if !c.exists(o) {
		return description{}
	}
	_, name, _ := strings.Cut(o.key, "/")
	delegated, _ := c.leftToFleet(o)
	switch o.table {
	case rowResource:
		x := c.resources.get(o.key)
		if x.Kind == ScheduleResource {
			return description{x.Fleet, x.Name, x.By, describeSchedule(x.JSON)}
		}
		return description{x.Fleet, x.Name, x.By, string(x.JSON)}
	case rowDocument:
		x := c.documents.get(o.key)
		fleet, _ := gateScope(x.Text)
		return description{fleet, name, x.By, string(x.Text)}
	case rowOutlet:
		x := c.outlets.get(o.key)
		return description{x.Fleet, name, x.By, describeOutlet(x)}
	case rowToken:
		x := c.tokens.get(o.key)
		return description{x.Fleet, fmt.Sprintf("%x", x.Hash[:8]), x.By,
			jsonObject("name", x.Name, "roles", x.Roles, "fleet_id", x.Fleet, "agents", x.Agents, "expires_ms", x.EndMillis)}
	case rowCredential:
		x := c.credentials.get(o.key)
		header, _, _ := strings.Cut(x.Header, ":")
		fields := []any{"origin", x.Origin, "header", header, "allow", x.Allow, "fleet_id", x.Fleet,
			"agents", x.Agents, "while_registered", x.Registered, "fleet_managed", delegated, "model_api", x.ModelAPI, "preset", x.Preset, "prices", x.Prices,
			"price_table_digest", shortDigest([]byte(x.PriceTable)), "ca_digest", shortDigest([]byte(x.CA)), "ciphertext_digest", shortDigest(x.Sealed)}
		if x.Restricted() {
			fields = append(fields, "models", x.Models, "data_classes", x.DataClasses)
		}
		if x.NeedsFormat7() {
			fields = append(fields, "while_lease", x.NeedsLease, "result_class", x.ResultClass, "masked_arguments", x.MaskedArguments)
		}
		return description{x.Fleet, x.Name, x.By, jsonObject(fields...)}
	case rowBudget:
		x := c.budgets.get(o.key)
		return description{x.Fleet, x.Name, x.By, c.describeBudget(x, delegated)}
	case rowPack:
		x := c.packs.get(o.key)
		return description{"", x.Name, x.By, jsonObject("digest", shortDigest(x.Text))}
	case rowPermit:
		x := c.permits.get(o.key)
		return description{c.Owner(x.Agent), x.Agent, x.By, jsonObject("capabilities", x.Capabilities)}
	}
	d := description{fleet: o.key}
	d.by, d.value = c.describePolicy(o)
	return d
}

func (c *Control) describePolicy(o Object) (by, value string) {
	switch o.table {
	case rowRetention:
		x := c.retentions.get(o.key)
		fields := []any{"tasks_ms", x.TaskMillis, "keys_ms", x.KeyMillis}
		if millis, stated := x.StatedDeadLetterMillis(); stated {
			fields = append(fields, "dead_letters_ms", millis)
		}
		if millis, stated := x.StatedExtensionMillis(); stated {
			fields = append(fields, "extension_ms", millis)
		}
		return x.By, jsonObject(fields...)
	case rowRecords:
		x := c.recordRetentions.get(o.key)
		return x.By, jsonObject("records_ms", x.Millis, "no_archive", x.Drop)
	case rowStrictness:
		x := c.strictness.get(o.key)
		return x.By, jsonObject("strict", x.Strict, "across_fleets", x.Across)
	case rowAutonomy:
		x := c.autonomies.get(o.key)
		return x.By, jsonObject("min_score", decimal(uint64(x.Score), 3), "min_evidence", x.MinEvidence)
	case rowDemands:
		x := c.demands.get(o.key)
		var demands []string
		for i, d := range x.List {
			demands = append(demands, fmt.Sprint(d.Capability, " ", d.Tier))
			if eval := x.Eval(i); eval.Set != "" {
				demands[i] += fmt.Sprintf(", score %d of %d on %s", eval.MinScore, FullScore, eval.Set)
			}
		}
		return x.By, jsonObject("demands", demands, "only_agent", x.Only, "expires_ms", x.EndMillis)
	}
	return "", jsonObject("packs", c.bindings.get(o.key).Packs)
}

func describeSchedule(definition []byte) string {
	of := func(object []byte, member string) []byte { return rawjson.MemberOf(object, `"`+member+`"`) }
	task := of(definition, "task")
	return jsonObject("cron", of(definition, "cron"), "zone", of(definition, "zone"), "overlap", of(definition, "overlap"),
		"missed", of(definition, "missed"), "paused", of(definition, "paused"), "action", of(task, "action"), "target", of(task, "target"),
		"guarantee", of(task, "guarantee"), "task_bytes", len(task))
}

// describeOutlet has only the host of a URL, because the rest may contain a token.
func describeOutlet(x *Outlet) string {
	address, _ := rawjson.DecodeString(rawjson.MemberOf(x.About, `"url"`))
	_, host, _ := strings.Cut(address, "://")
	host = host[:strings.IndexAny(host+"/", "/?#")]
	members := []any{"host", host[strings.LastIndexByte(host, '@')+1:], "url_digest", shortDigest([]byte(address)), "fleet_id", x.Fleet}
	for _, name := range []string{"events", "states", "action", "target", "agent_id", "retry_seconds", "dedicated"} {
		members = append(members, name, rawjson.MemberOf(x.About, `"`+name+`"`))
	}
	return jsonObject(members...)
}

func (c *Control) describeBudget(x *Budget, delegated bool) string {
	credential := "credential_name"
	if c.journal.Rules < shard.Format9 {
		credential = "credential" // the name of a secret, so the record omits its value
	}
	members := []any{credential, x.Credential, "fleet_id", x.Fleet, "agent", x.Agent, "each_agent", x.Each, "fleet_managed", delegated}
	if !x.Extension.Task.IsZero() {
		members = append(members, "task_id", x.Extension.Task.String())
	}
	if x.Extension.EachCustomer {
		members = append(members, "each_customer", true)
	}
	for m := MeterCalls; m <= LastMeter; m++ {
		if x.Limit(m) > 0 {
			members = append(members, describeLimit(m, x.Limit(m))...)
		}
	}
	return jsonObject(members...)
}

// describeLimit returns a limit's name and value for [jsonObject].
func describeLimit(m Meter, limit uint64) []any {
	name := [...]string{MeterCalls: "calls_per_minute", MeterTokens: "tokens_per_day", MeterNano: "money_per_day", MeterOpen: "open_calls",
		MeterMonthTokens: "tokens_per_month", MeterMonthNano: "money_per_month", MeterTaskTokens: "tokens_per_task", MeterTaskNano: "money_per_task"}[m]
	if m.Money() {
		return []any{name, decimal(limit, 9)}
	}
	return []any{name, limit}
}

// decimal returns n, divided by a power of ten, as a JSON number.
func decimal(n uint64, places int) []byte {
	digits := fmt.Sprintf("%0*d", places+1, n)
	point := len(digits) - places
	return []byte(strings.TrimSuffix(digits[:point]+"."+strings.TrimRight(digits[point:], "0"), "."))
}

func shortDigest(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	return fmt.Sprintf("%.8x", wire.Digest(b))
}

// jsonObject encodes alternating names and values. A byte slice is JSON already. Empty strings and lists are omitted.
func jsonObject(pairs ...any) string {
	var members []string
	for i := 0; i < len(pairs); i += 2 {
		var value []byte
		switch v := pairs[i+1].(type) {
		case []byte:
			value = v
		case string:
			value = rawjson.AppendQuoted(nil, v)
		case []string:
			items := make([]string, len(v))
			for k := range v {
				items[k] = string(rawjson.AppendQuoted(nil, v[k]))
			}
			value = []byte("[" + strings.Join(items, ",") + "]")
		default:
			value = fmt.Append(nil, v)
		}
		if text := string(value); text != "" && text != `""` && text != "[]" {
			members = append(members, fmt.Sprintf(`"%s":%s`, pairs[i], text))
		}
	}
	return "{" + strings.Join(members, ",") + "}"
}
